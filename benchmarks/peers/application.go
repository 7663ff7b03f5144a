package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// applicationPool is the size of each pool of an application.
const applicationPool = 8

// application is a worker that runs single transfers on request, and survives their errors.
type application struct {
	part
	worker *worker
	ledger *ledger
	// second is the index of the application's second database.
	second int
	// ended is closed when the worker's output has ended.
	ended    chan struct{}
	isKilled bool

	mu sync.Mutex
	// transfers is indexed by the ID of the start command.
	transfers []*transfer
}

// startApplication returns an application that has committed a transfer.
func (d *deployment) startApplication(
	ctx context.Context, l line, second int,
) (_ *application, err error) {
	a := &application{ledger: &d.ledger, second: second}
	a.part = part{pid: func() int { return a.worker.proc.PID() }, kill: a.stop, restart: a.launch}
	if a.worker, err = d.rig.newWorker(l); err != nil {
		return nil, err
	}
	// The optimizing compiler would take CPU time from the other rows.
	a.worker.env = []string{"JDK_JAVA_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
	via := d.routeFrom(&a.part)
	a.worker.connectCommand, err = formatConnect(ctx, &banks{d.banks[bankA], d.banks[second]},
		d.coordinators, via, via, applicationPool)
	if err != nil {
		return nil, err
	}
	if err := a.launch(ctx); err != nil {
		return nil, err
	}
	d.onClose(func(context.Context) error { return a.close(d.journals) })
	first := a.start(d.ledger.newAccount(), 2)
	if !first.await(ctx) {
		return nil, fmt.Errorf("wait for the first transfer of %s: %w", l.name, ctx.Err())
	}
	if first.outcome != committed {
		return nil, fmt.Errorf("the first transfer of %s failed: %s", l.name, first.message)
	}
	return a, nil
}

func (a *application) launch(ctx context.Context) error {
	if err := a.worker.Start(ctx); err != nil {
		return err
	}
	a.ended, a.isKilled = make(chan struct{}), false
	go a.readOutcomes()
	return nil
}

func (a *application) stop() {
	a.isKilled = true
	a.worker.Kill()
	<-a.ended
}

// close saves the standard error of the worker in a directory.
func (a *application) close(journals string) error {
	hasCrashed := !a.isKilled && isClosed(a.ended)
	a.stop()
	if hasCrashed {
		return errors.Join(fmt.Errorf("%s has crashed\n%s", a.worker.name, &a.worker.stderr),
			a.worker.answers.Err())
	}
	file := filepath.Join(journals, filepath.Base(a.worker.dir)+".journal")
	return os.WriteFile(file, a.worker.stderr.Bytes(), 0o644)
}

// start may be called concurrently.
func (a *application) start(account, databases int) *transfer {
	t := &transfer{account: account, creditedBank: a.second, started: time.Now(),
		done: make(chan struct{})}
	if databases == 1 {
		t.creditedBank = bankA
	}
	a.ledger.add(t)
	a.mu.Lock()
	defer a.mu.Unlock()
	err := a.worker.send(fmt.Sprintf("start %d %d %d", len(a.transfers), account, databases))
	if err != nil {
		t.finish(unknown, err.Error())
	}
	a.transfers = append(a.transfers, t)
	return t
}

func (a *application) readOutcomes() {
	defer close(a.ended)
	for a.worker.answers.Scan() {
		words := strings.Fields(a.worker.answers.Text())
		if len(words) < 3 || words[0] != "=" {
			continue
		}
		if id, err := strconv.Atoi(words[1]); err == nil {
			a.mu.Lock()
			a.transfers[id].finish(outcome(words[2]), strings.Join(words[3:], " "))
			a.mu.Unlock()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.transfers {
		if !isClosed(t.done) {
			t.finish(unknown, "the worker has ended")
		}
	}
}
