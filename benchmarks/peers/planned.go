package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const plannedHeading = `
### Failures in planned events

Each cell shows the failed requests of %d callers, and their slowest request. gavel's clients retry
up to %d times. A count is bold if go-plain had no failure.

| event | duration | %s |
|---|---|---|---|---|---|---|
`

const (
	plannedCallers = 4
	// plannedRetries is the number that the guides use.
	plannedRetries = 3
	// updateTime keeps most callers inside a transaction, so each event interrupts some of them.
	updateTime = 150 * time.Millisecond
	// firstPlainAccount keeps the plain transfers out of the audit, because they are not atomic.
	firstPlainAccount = 20_000
)

func listPlannedLines() []string { return append([]string{goPlain}, listClients()...) }

func (b *benchmark) selectEvents() []event {
	return slices.DeleteFunc(listEvents(),
		func(e event) bool { return !b.only.MatchString(e.String()) })
}

func (b *benchmark) measureEvents(ctx context.Context) (err error) {
	for i, e := range b.selectEvents() {
		if i == 0 {
			fmt.Fprintf(b.Report, plannedHeading, plannedCallers, plannedRetries,
				strings.Join(listPlannedLines(), " | "))
		}
		if failure := b.measureEvent(ctx, e); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", e, failure))
		}
	}
	return err
}

func (b *benchmark) measureEvent(ctx context.Context, e event) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	t := &trial{benchmark: b, scenario: scenario{line: line{name: goGavel}},
		retries: plannedRetries}
	stop, err := t.startRig(ctx, e.String(), func(c *rig.Config) {
		c.Schema = append(c.Schema, fmt.Sprintf(`CREATE FUNCTION delay() RETURNS trigger
				LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(%f); RETURN NULL; END';
			CREATE TRIGGER delay AFTER UPDATE ON acct EXECUTE FUNCTION delay()`,
			updateTime.Seconds()))
		if e.configure != nil {
			e.configure(c)
		}
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(), t.writeTransfers()) }()
	if e.prepare != nil {
		if err := e.prepare(t, ctx); err != nil {
			return err
		}
	}
	var streams []*stream
	for _, name := range listPlannedLines() {
		app, err := t.startApplication(ctx, line{name: name}, bankB)
		if err != nil {
			return err
		}
		streams = append(streams, &stream{app: app, databases: 2})
	}
	plain := streams[0]
	plain.app.ledger = &ledger{accounts: firstPlainAccount}
	if err := t.runEvent(ctx, e, streams); err != nil {
		return err
	}
	locked, err := t.auditAccounts(ctx, time.Now().Add(longestAftermath))
	if err != nil {
		return err
	} else if locked > 0 {
		return fmt.Errorf("%d accounts are still locked", locked)
	}
	row := []string{e.name, formatSeconds(t.returned.Sub(t.failed))}
	for _, s := range streams {
		row = append(row, formatFailures(&s.history, &plain.history))
	}
	b.AddRow(row...)
	for _, text := range summarizeFailures(streams) {
		log.Print(text)
	}
	return nil
}

// runEvent keeps the load running until each line commits again. All transfers have ended when it
// returns nil.
func (t *trial) runEvent(ctx context.Context, e event, streams []*stream) error {
	stopLoad := t.startLoad(ctx, slices.Repeat(streams, plannedCallers))
	defer stopLoad()
	awaitCommits := func() error {
		since := time.Now().Add(aftermath)
		return pause.Until(ctx, pace,
			func() (bool, error) { return haveCommitted(since, streams...), nil })
	}
	if err := awaitCommits(); err != nil {
		return fmt.Errorf("wait for commits before the event: %w", err)
	}
	t.failed = time.Now()
	if err := e.run(t, ctx); err != nil {
		return err
	}
	t.returned = time.Now()
	if err := awaitCommits(); err != nil {
		return fmt.Errorf("wait for commits after the event: %w", err)
	}
	stopLoad()
	for _, s := range streams {
		for _, each := range s.list() {
			if !each.await(ctx) {
				return fmt.Errorf("wait for a transfer of %s: %w", s.app.worker.name, ctx.Err())
			}
		}
	}
	return nil
}

func formatFailures(h, plain *history) string {
	failed := len(h.listFailures())
	text := fmt.Sprintf("%d of %d", failed, len(h.list()))
	if failed > 0 && len(plain.listFailures()) == 0 {
		text = "**" + text + "**"
	}
	return text + ", " + formatSeconds(h.findSlowest())
}
