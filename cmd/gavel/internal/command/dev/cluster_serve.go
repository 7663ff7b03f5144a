package dev

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/keys"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/pause"
)

// serve lets small transfers run, starts again what was killed, and does what the keys say, until
// ctx ends.
func (t *cluster) serve(ctx context.Context) error {
	pressed, stop := keys.Read(t.io)
	defer stop()
	live := keys.IsInteractive(t.io)
	t.footer = &footer{out: ui.RawWriter(t.io.Out), width: terminalWidth}
	t.io.Out = ui.NewSanitizer(t.footer)
	defer t.footer.finish()

	workers, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	t.createSupervisors()
	for _, k := range t.supervisors {
		wg.Go(func() { k.run(workers) })
	}
	wg.Go(func() { t.generateTraffic(workers) })
	wg.Go(func() { t.watchOwner(workers, live) })
	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case key := <-pressed:
			switch {
			case key == 'c':
				err = t.demonstrateCrash(ctx)
			case key == 'q':
				return nil
			case '1' <= key && int(key-'1') < len(t.supervisors):
				t.supervisors[key-'1'].toggle("")
			}
		case <-t.banks[0].Ended():
			err = t.restartAndReport(ctx, t.banks[0].Name(), t.banks[0].restart)
		case <-t.banks[1].Ended():
			err = t.restartAndReport(ctx, t.banks[1].Name(), t.banks[1].restart)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
}

func (t *cluster) createSupervisors() {
	for i, c := range t.coordinators {
		t.supervisors = append(t.supervisors, &supervisor{name: fmt.Sprint("coordinator ", i+1),
			start: c.Start, kill: c.Kill, ended: c.Ended})
	}
	for i, m := range t.etcd.Members {
		t.supervisors = append(t.supervisors, &supervisor{
			name:  fmt.Sprint("member ", clusterSize+i+1, " of etcd"),
			start: m.Launch, kill: m.Kill, ended: m.Ended})
	}
	for i, k := range t.supervisors {
		k.toggles, k.printLine = make(chan toggleRequest), t.printLine
		k.onExit = func(title, why string) {
			t.stats.recordFailure(t.io.Now())
			if why == "" && int(t.lastOwner.Load()) == i+1 {
				why = ", the owner of the log"
			}
			t.printLine(title, "%s%s", k.name, why)
		}
		k.up.Store(true)
	}
}

// ownerPollInterval is the time between two looks at the processes.
const ownerPollInterval = 100 * time.Millisecond

// watchOwner finds out which coordinator owns the log, and keeps the last line of a terminal up to
// date.
func (t *cluster) watchOwner(ctx context.Context, live bool) {
	for more := true; more; more = pause.For(ctx, ownerPollInterval) {
		owner := t.coordinators.Owner(ctx)
		if ctx.Err() != nil {
			return
		}
		if owner >= 0 {
			t.lastOwner.Store(int32(owner + 1))
		}
		if live {
			t.footer.set(t.statusLine(owner))
		}
	}
}

// statusLine is the last line.
func (t *cluster) statusLine(owner int) string {
	up := make([]string, len(t.supervisors))
	for i, k := range t.supervisors {
		if up[i] = fmt.Sprint(i + 1); !k.up.Load() {
			up[i] = "-"
		}
	}
	owns := "no owner"
	if owner >= 0 {
		owns = fmt.Sprint("owner ", owner+1)
	}
	return fmt.Sprintf("coordinators %s, %s | etcd %s | %s",
		strings.Join(up[:clusterSize], " "), owns,
		strings.Join(up[clusterSize:], " "), t.stats.summary(t.io.Now()))
}

func terminalWidth() int {
	if w, _, err := term.GetSize(int(os.Stdout.Fd())); err == nil && w > 0 {
		return w
	}
	return 80
}
