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

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// applicationPool is the size of each pool of an application.
const applicationPool = 8

// application is a worker that runs single transfers on request, and survives their errors.
type application struct {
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
func (t *trial) startApplication(
	ctx context.Context, l line, second int,
) (_ *application, err error) {
	a := &application{ledger: &t.ledger, second: second}
	if a.worker, err = t.benchmark.newWorker(l); err != nil {
		return nil, err
	}
	// The optimizing compiler would take CPU time from the other rows.
	a.worker.env = []string{"JDK_JAVA_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
		fmt.Sprint("WORKER_RETRIES=", t.retries)}
	via := func(_ context.Context, target string) (string, error) { return t.Route(a, target) }
	a.worker.connectCommand, err = formatConnect(ctx,
		[]*rig.Database{t.Databases[bankA], t.Databases[second]}, t.Coordinators, via, via,
		applicationPool)
	if err != nil {
		return nil, err
	}
	if t.pooler != "" {
		// PgBouncer before 1.21 does not support named prepared statements.
		const pgxOption = "default_query_exec_mode=exec&"
		options := map[string]string{goPlain: pgxOption, goGavel: pgxOption,
			javaGavel: "prepareThreshold=0&"}
		path := "/" + t.Databases[bankB].Database + "?"
		a.worker.connectCommand = strings.Replace(a.worker.connectCommand,
			t.Databases[bankB].Addr()+path, t.pooler+path+options[l.name], 1)
	}
	if err := a.Restart(ctx); err != nil {
		return nil, err
	}
	t.OnClose(func(context.Context) error { return a.close(t.journals) })
	first := a.start(t.ledger.newAccount(), 2)
	if !first.await(ctx) {
		return nil, fmt.Errorf("wait for the first transfer of %s: %w", l.name, ctx.Err())
	}
	if first.outcome != committed {
		return nil, fmt.Errorf("the first transfer of %s failed: %s", l.name, first.message)
	}
	return a, nil
}

// PID implements rig.Part.
func (a *application) PID() int { return a.worker.proc.PID() }

// Restart implements rig.Part.
func (a *application) Restart(ctx context.Context) error {
	if err := a.worker.Start(ctx); err != nil {
		return err
	}
	a.ended, a.isKilled = make(chan struct{}), false
	go a.readOutcomes()
	return nil
}

// Kill implements rig.Part.
func (a *application) Kill() {
	a.isKilled = true
	a.worker.Kill()
	<-a.ended
}

// close saves the standard error of the worker in a directory.
func (a *application) close(journals string) error {
	hasCrashed := !a.isKilled && isClosed(a.ended)
	a.Kill()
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
