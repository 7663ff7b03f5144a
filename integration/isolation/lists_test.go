//go:build integration || soak

package isolation_test

import (
	"context"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// writers and readers are how many work at a time.
	writers = 8
	readers = 4

	appendSQL = `UPDATE list SET vals = vals || $2::int WHERE name = $1 RETURNING vals`
	lockSQL   = `SELECT vals FROM list WHERE name = $1 FOR UPDATE`
	readSQL   = `SELECT vals FROM list WHERE name = $1`
)

var listNames = []string{"x", "y", "z"}

// readWorkload adds random writers at three databases, and readers of a and b, to a play.
type readWorkload struct {
	*play
	reading   [2]*pgxtx.DB
	readLevel client.Level
	ack       txn.AckLevel

	// play.mu guards the other fields.
	ended *sync.Cond
	// writes counts the transactions of writers that have ended.
	writes  int
	stopped bool
	// refused are the errors of readers.
	refused []error
}

func (s *stage) newReadWorkload(t *testing.T, level client.Level, ack txn.AckLevel) *readWorkload {
	t.Helper()
	w, a := &readWorkload{play: s.newPlay(t, ""), readLevel: level, ack: ack}, s.Database("a")
	w.ended = sync.NewCond(&w.mu)
	replica := newStagePool(t, "a", formatAppURL(a.Standby, a.Database))
	w.reading = [2]*pgxtx.DB{s.dbs["b"], pgxtx.New("a", s.pools["a"], pgxtx.Replicas(replica))}
	return w
}

// querier runs the statements of a transaction at one database.
type querier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// work appends to some lists of a database, and locks and reads others. All transactions lock in
// the same order, so there is no deadlock.
func (s *readWorkload) work(ctx context.Context, q querier, at string, t *cycles.Txn) error {
	sure := random.IntN(len(listNames))
	for i, list := range listNames {
		name := at + "." + list
		var seen []int
		switch dice := random.IntN(3); {
		case i == sure || dice == 0:
			value := int(s.value.Add(1))
			t.Ops = append(t.Ops, cycles.Op{List: name, Value: value})
			if err := q.QueryRow(ctx, appendSQL, list, value).Scan(&seen); err != nil {
				return err
			}
		case dice == 1:
			if err := q.QueryRow(ctx, lockSQL, list).Scan(&seen); err != nil {
				return err
			}
		default:
			continue
		}
		t.Ops = append(t.Ops, cycles.Op{List: name, Read: true, Seen: seen})
	}
	return nil
}

// write runs one transaction at one or two databases. One in four has nothing to do with gavel.
func (s *readWorkload) write(ctx context.Context) error {
	t := &cycles.Txn{Began: s.now.Add(1)}
	var err error
	switch at := s.Names()[random.IntN(len(s.pools))]; random.IntN(4) {
	case 0:
		err = pgx.BeginFunc(ctx, s.pools[at], func(tx pgx.Tx) error {
			return s.work(ctx, tx, at, t)
		})
	default:
		err = s.client.InTx(ctx, func(ctx context.Context) error {
			for _, name := range s.Names() {
				if name == at {
					continue
				}
				if err := s.work(ctx, s.dbs[name], name, t); err != nil {
					return err
				}
			}
			return nil
		}, client.Ack(s.ack))
	}
	if err != nil {
		return err
	}
	s.addCommitted(*t)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	s.ended.Broadcast()
	return nil
}

// read reads two databases, and one of them twice.
func (s *readWorkload) read(ctx context.Context) {
	t := &cycles.Txn{Began: s.now.Add(1)}
	// Others commit between the snapshots of a reader, and between its statements: once each,
	// because some attempts of a reader hold back all commits.
	var first, second sync.Once
	ctx = context.WithValue(ctx, beforeConnection("b"), func(*pgx.Conn) { first.Do(s.awaitWrites) })
	err := s.client.ReadTx(ctx, func(ctx context.Context) error {
		for _, at := range []int{0, 1, 0} {
			for _, list := range listNames {
				var seen []int
				err := s.reading[at].QueryRow(ctx, readSQL, list).Scan(&seen)
				if err != nil {
					return err
				}
				t.Ops = append(t.Ops, cycles.Op{Read: true, Seen: seen,
					List: s.reading[at].Resource() + "." + list})
			}
			second.Do(s.awaitWrites)
		}
		return nil
	}, s.reading[0], s.reading[1], s.readLevel)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refused = append(s.refused, err)
		return
	}
	s.addCommitted(*t)
}

// awaitWrites waits until up to three transactions have ended.
func (s *readWorkload) awaitWrites() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for until := s.writes + random.IntN(4); s.writes < until && !s.stopped; {
		s.ended.Wait()
	}
}

// stop ends the writers, and the pauses of readers.
func (s *readWorkload) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	s.ended.Broadcast()
}

// run has everybody work until there are so many more reads, and returns what the history shows.
func (s *readWorkload) run(t *testing.T, reads int) *cycles.Report {
	t.Helper()
	var reading, writing sync.WaitGroup
	errs := make(chan error, writers)
	s.stopped = false
	for range writers {
		writing.Go(func() {
			for {
				s.mu.Lock()
				stopped := s.stopped
				s.mu.Unlock()
				if stopped {
					return
				}
				if err := s.write(t.Context()); err != nil {
					errs <- err
					s.stop()
				}
			}
		})
	}
	for range readers {
		reading.Go(func() {
			for range reads / readers {
				s.read(t.Context())
			}
		})
	}
	reading.Wait()
	s.stop()
	writing.Wait()
	close(errs)
	for err := range errs {
		t.Error(err)
	}
	report, err := cycles.Check(s.history, true)
	if err != nil {
		t.Fatal(err)
	}
	return report
}
