package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const overloadHeading = `
## An overloaded machine without faults

For %v, %d callers in each language competed for %d pairs of rows, next to %d busy loops.

| line | committed | failed | slowest transfer |
|---|---|---|---|
`

const (
	burnersPerCPU     = 8
	contendedAccounts = 4
)

// measureOverload is the control run: nothing fails, so gavel must not react to a failure.
func (b *benchmark) measureOverload(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, b.overload+2*stepTimeout)
	defer cancel()
	// The installation is the same as for a fault of the sidecar, but has no links.
	t := &trial{benchmark: b, scenario: scenario{target: theSidecar, line: line{name: goGavel}}}
	stop, err := t.startRig(ctx, "overload")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	var streams []*stream
	for _, name := range listClients() {
		app, err := t.startApplication(ctx, line{name: name}, bankB)
		if err != nil {
			return err
		}
		streams = append(streams, &stream{app: app, databases: 2})
	}
	burners := burnersPerCPU * runtime.NumCPU()
	if err := withBurners(burners, func() { t.contend(ctx, streams) }); err != nil {
		return err
	}
	locked, err := t.auditAccounts(ctx, time.Now().Add(longestAftermath))
	if err != nil {
		return err
	}
	fmt.Fprintf(b.Report, overloadHeading, b.overload, applicationPool, contendedAccounts, burners)
	b.writeOutcomes(streams)
	for i, p := range t.Coordinators {
		fmt.Fprintf(b.Report, "\nThe coordinator that started as the %s:\n\n",
			[]string{"owner", "standby"}[i])
		if err := b.writeCounters(ctx, p); err != nil {
			return err
		}
	}
	if failed := len(t.ledger.listFailures()); failed > 0 || locked > 0 {
		return fmt.Errorf("%d transfers failed, and %d accounts are still locked", failed, locked)
	}
	return b.writeVersions(ctx)
}

func withBurners(n int, f func()) error {
	for range n {
		cmd := exec.Command("sh", "-c", "while :; do :; done")
		cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
		burner, err := subprocess.Start(cmd, func() {})
		if err != nil {
			return err
		}
		defer burner.Kill()
	}
	f()
	return nil
}

// contend runs transfers without a pause. All of them lock bankA first, so they cannot deadlock.
func (t *trial) contend(ctx context.Context, streams []*stream) {
	var accounts [contendedAccounts]int
	for i := range accounts {
		accounts[i] = t.ledger.newAccount()
	}
	end := time.Now().Add(t.benchmark.overload)
	var callers sync.WaitGroup
	for _, s := range slices.Repeat(streams, applicationPool) {
		callers.Go(func() {
			for ctx.Err() == nil && time.Now().Before(end) {
				next := s.app.start(accounts[rand.IntN(len(accounts))], s.databases)
				s.add(next)
				next.await(ctx)
			}
		})
	}
	callers.Wait()
}

// idPattern matches the transaction ids that make equal errors differ.
var idPattern = regexp.MustCompile(`[0-9a-f-]{32,}`)

func (b *benchmark) writeOutcomes(streams []*stream) {
	for _, s := range streams {
		failed := len(s.listFailures())
		b.AddRow(s.app.worker.name, fmt.Sprint(len(s.list())-failed), fmt.Sprint(failed),
			formatSeconds(s.findSlowest()))
	}
	for _, text := range summarizeFailures(streams) {
		fmt.Fprintf(b.Report, "\n- %s\n", text)
	}
}

// summarizeFailures returns each distinct error with its count.
func summarizeFailures(streams []*stream) (summary []string) {
	counts := map[string]int{}
	for _, s := range streams {
		for _, t := range s.listFailures() {
			counts[fmt.Sprintf("%s, %s: %s", s.app.worker.name, t.outcome,
				idPattern.ReplaceAllString(t.message, "ID"))]++
		}
	}
	for _, text := range slices.Sorted(maps.Keys(counts)) {
		summary = append(summary, fmt.Sprintf("%d × %s", counts[text], text))
	}
	return summary
}

// writeCounters prints outcomes by cause and refusals by reason. They include the attempts that a
// client has retried.
func (b *benchmark) writeCounters(ctx context.Context, p *rig.Process) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.HTTP+"/metrics", nil)
	if err != nil {
		return err
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("read %s: %s", req.URL, resp.Status)
	}
	metrics, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	for _, name := range []string{"gavel_log_owner", "gavel_transactions_total",
		"gavel_refused_total", "gavel_calls_refused_total", "gavel_alarms_total"} {
		series := regexp.MustCompile(`(?m)^`+name+`(\{.*\})? [1-9].*$`).
			FindAllString(string(metrics), -1)
		if series == nil {
			series = []string{name + ": no series above 0"}
		}
		fmt.Fprintf(b.Report, "    %s\n", strings.Join(series, "\n    "))
	}
	return nil
}
