package etcdlog_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// rivals are processes that want the same log, one after the other or at once.
type rivals struct {
	t    *testing.T
	etcd *etcdtest.Etcd

	mu sync.Mutex
	// acked are the longest lists of texts that owners were told to be durable, and owners counts
	// the openings.
	acked  [][]string
	owners int
}

// tenant is one opening of the log. Its texts are those of the whole log as it knows it.
type tenant struct {
	mu       sync.Mutex
	texts    []string
	replayed int
	// durable is how many texts are, and lsn the place after them.
	durable int
	lsn     uint64
	failed  chan struct{}
}

func (o *tenant) events() txlog.Events {
	return txlog.Events{
		Replay: func(e txlog.Entry) error {
			o.texts = append(o.texts, string(e.Data))
			o.replayed = len(o.texts)
			return nil
		},
		Persisted: func(p txlog.Persisted) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.durable, o.lsn = o.replayed+int(p.Index), p.LSN
		},
		Failed: func(error) { close(o.failed) },
	}
}

// run is the life of one process, with several openings.
func (r *rivals) run(ctx context.Context, name string, rng *rand.Rand) {
	for life := 0; ctx.Err() == nil; life++ {
		w := r.etcd.Connect(etcdtest.Usual(rng.Uint64()))
		s := etcdlog.Store{KV: w, Prefix: "/gavel/bank", Address: name}
		o := &tenant{failed: make(chan struct{})}
		s, err := s.Await(ctx, nil)
		var log *etcdlog.Log
		if err == nil {
			log, err = s.Open(ctx, o.events())
		}
		_, locked := errors.AsType[*txlog.LockedError](err)
		switch {
		case ctx.Err() != nil && err != nil:
			return
		case locked || errors.Is(err, txlog.ErrMoved):
			continue
		case err != nil:
			r.t.Errorf("%s cannot open the log: %v", name, err)
			return
		}
		o.work(log, w, rng, fmt.Sprintf("%s.%d", name, life))
		_ = log.Close()
		r.mu.Lock()
		r.owners++
		r.acked = append(r.acked, slices.Clone(o.texts[:max(o.durable, o.replayed)]))
		r.mu.Unlock()
	}
}

// work appends until the log fails, or this process closes it or crashes. A partition is longer
// than a lease, and ends while the process still believes that it owns the log.
func (o *tenant) work(log *etcdlog.Log, w *etcdtest.Conn, rng *rand.Rand, name string) {
	for i := 0; ; i++ {
		select {
		case <-o.failed:
			return
		case <-time.After(time.Duration(rng.IntN(50)) * time.Millisecond):
		}
		switch rng.IntN(200) {
		case 0:
			return
		case 1:
			w.Sever()
			return
		case 2:
			w.Sever()
			time.Sleep(2 * etcdlog.LeaseTime)
			w.Mend()
		case 3, 4, 5, 6:
			o.mu.Lock()
			lsn, texts := o.lsn, slices.Clone(o.texts[:max(o.durable, o.replayed)])
			o.mu.Unlock()
			if lsn > 0 {
				_ = log.Snapshot(lsn, func(yield func(txlog.Record) bool) {
					for _, text := range texts {
						if !yield(txlog.Record{Type: 2, Data: []byte(text)}) {
							return
						}
					}
				})
			}
		}
		text := fmt.Sprintf("%s.%d", name, i)
		o.mu.Lock()
		o.texts = append(o.texts, text)
		o.mu.Unlock()
		if _, err := log.Append([]txlog.Record{{Type: 1, Data: []byte(text)}}, true); err != nil {
			return
		}
	}
}

// TestRivals: three processes want one log. Whatever happens to them, their connections and leases,
// all that was acknowledged is in the log, in the order in which each owner has seen it.
func TestRivals(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			r := &rivals{t: t, etcd: etcdtest.New()}
			first := etcdlog.Store{KV: r.etcd.Connect(etcdtest.Faults{}), Prefix: "/gavel/bank"}
			if err := first.Create(t.Context(), 0xabc, time.Now()); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			var all sync.WaitGroup
			for i, name := range []string{"a", "b", "c"} {
				all.Go(func() { r.run(ctx, name, rand.New(rand.NewPCG(seed, uint64(i)))) })
			}
			for range 12 {
				time.Sleep(10 * time.Second)
				r.etcd.EndLeases()
			}
			cancel()
			all.Wait()
			var texts []string
			_, err := first.Read(t.Context(), func(e txlog.Entry) error {
				texts = append(texts, string(e.Data))
				return nil
			})
			if err != nil || r.owners < 10 || r.etcd.Rewritten() != nil {
				t.Errorf("seed %d: %d owners, %v, written twice: %q",
					seed, r.owners, err, r.etcd.Rewritten())
			}
			for _, acked := range r.acked {
				if len(acked) > len(texts) || !slices.Equal(acked, texts[:len(acked)]) {
					t.Fatalf("seed %d: an owner knew %q, and the log has %q", seed, acked, texts)
				}
			}
		})
	}
}
