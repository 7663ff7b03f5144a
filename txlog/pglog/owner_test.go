//go:build integration || soak

package pglog_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// patience is a time that no healthy call comes near.
const patience = time.Minute

// noObjection stands for witnesses that have seen nothing.
func noObjection(context.Context, txn.Fence) error { return nil }

// initLog returns the client of a new log.
func initLog(t *testing.T, cfg pglog.Config, isLossless bool) *pglog.Client {
	t.Helper()
	c := dial(t, cfg)
	_, err := c.Init(t.Context(), isLossless)
	noError(t, err)
	return c
}

// owner is an open log, and what it reports.
type owner struct {
	*etcdlog.Log
	t        *testing.T
	replayed []string
	// persisted has a value for each frame, and confirmed for each round.
	persisted, confirmed chan struct{}
	failed               chan error
}

func tryTake(t *testing.T, s etcdlog.Store, admit func(txn.Fence) error) (*owner, error) {
	o := &owner{t: t, persisted: make(chan struct{}, 1), confirmed: make(chan struct{}, 1),
		failed: make(chan error, 1)}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var err error
	o.Log, err = s.Open(ctx, txlog.Events{
		Admit: admit,
		Replay: func(e txlog.Entry) error {
			o.replayed = append(o.replayed, string(e.Data))
			return nil
		},
		Persisted: func(txlog.Persisted) { o.persisted <- struct{}{} },
		Confirmed: func(uint64) { o.confirmed <- struct{}{} },
		Failed:    func(err error) { o.failed <- err },
	})
	if errors.Is(err, txlog.ErrMoved) { // The owner has got a new lease meanwhile.
		return tryTake(t, s, admit)
	}
	if err == nil {
		t.Cleanup(func() { _ = o.Close() })
	}
	return o, err
}

// take opens the log, which must have exactly these records.
func take(t *testing.T, s etcdlog.Store, want ...string) *owner {
	t.Helper()
	o, err := tryTake(t, s, nil)
	if err != nil {
		t.Fatalf("the log cannot be taken: %v", err)
	}
	if !slices.Equal(o.replayed, want) {
		t.Fatalf("replayed %.20q, want %.20q", o.replayed, want)
	}
	return o
}

// send appends a record. Call wait before the next one.
func (o *owner) send(text string) {
	o.t.Helper()
	_, err := o.Append([]txlog.Record{{Type: 1, Data: []byte(text)}}, true)
	if !errors.Is(err, txlog.ErrFailed) { // wait returns that
		noError(o.t, err)
	}
}

// wait returns nil when the record is durable, or the failure of the log.
func (o *owner) wait() error {
	o.t.Helper()
	select {
	case <-o.persisted:
		return nil
	case err := <-o.failed:
		return err
	case <-time.After(patience):
		o.t.Fatal("the append has no answer")
		return nil
	}
}

func (o *owner) force(text string) error {
	o.t.Helper()
	o.send(text)
	return o.wait()
}

func (o *owner) isAnswered() bool { return len(o.persisted)+len(o.failed) > 0 }

func (o *owner) fence() txn.Fence { return txn.Fence{Log: o.ID(), Epoch: o.Epoch(), LSN: o.LSN()} }

// wantStopped wants a stop whose reason has these words.
func wantStopped(t *testing.T, err error, reason string) *pglog.StoppedError {
	t.Helper()
	stopped, ok := errors.AsType[*pglog.StoppedError](err)
	if !ok || !strings.Contains(stopped.Reason, reason) {
		t.Fatalf("the log has not stopped for %q: %v", reason, err)
	}
	return stopped
}

// tappedKV passes each transaction through a function.
type tappedKV struct {
	etcdlog.KV
	txn func(context.Context, etcdlog.KV, etcdlog.Txn) (etcdlog.Result, error)
}

func (k tappedKV) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	return k.txn(ctx, k.KV, t)
}

// tap returns the store with a [tappedKV].
func tap(
	s etcdlog.Store, txn func(context.Context, etcdlog.KV, etcdlog.Txn) (etcdlog.Result, error),
) etcdlog.Store {
	tapped := tappedKV{s.KV, txn}
	server, isServer := s.KV.(etcdlog.Server)
	if s.KV = tapped; isServer {
		s.KV = struct {
			tappedKV
			etcdlog.Server
		}{tapped, server}
	}
	return s
}

// lines collects the output of a logger.
type lines struct{ testmain.Buffer }

func (l *lines) count(words string) int { return strings.Count(l.String(), words) }
