//go:build integration || soak

package isolation_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// writers and readers are how many work at a time.
	writers = 8
	readers = 4
	// lists is how many each database has.
	lists = 3

	listSchema = `CREATE TABLE list (name text PRIMARY KEY, vals int[] NOT NULL)`
	listsSQL   = `TRUNCATE list; INSERT INTO list SELECT i, '{}' FROM generate_series(0, 2) i`
	appendSQL  = `UPDATE list SET vals = vals || $2::int WHERE name = $1 RETURNING vals`
	lockSQL    = `SELECT vals FROM list WHERE name = $1 FOR UPDATE`
	readSQL    = `SELECT vals FROM list WHERE name = $1`
)

// scene has databases with lists, and remembers what everybody did and saw.
type scene struct {
	client *client.Client
	pools  [3]*pgxpool.Pool
	// writing are the databases for writers, and reading two of them for readers.
	writing [3]*pgxtx.DB
	reading [2]*pgxtx.DB
	level   client.Level
	ack     txn.AckLevel

	mu    sync.Mutex
	ended *sync.Cond
	// now counts begins and ends, value is the last one that was appended, and writes counts the
	// transactions of writers that have ended.
	now     int64
	value   int
	writes  int
	stopped bool
	history cycles.History
	// refused are the errors of readers.
	refused []error
}

func newScene(t *testing.T, c *client.Client) *scene {
	t.Helper()
	s := &scene{client: c}
	s.ended = sync.NewCond(&s.mu)
	for i, srv := range servers {
		testdb.Exec(t, srv, "postgres", listsSQL)
		s.pools[i] = newPool(t, srv, i == 1)
		s.writing[i] = pgxtx.New(srv.Name(), s.pools[i])
	}
	s.reading = [2]*pgxtx.DB{s.writing[1],
		pgxtx.New(servers[0].Name(), s.pools[0], pgxtx.Replicas(newPool(t, replica, false)))}
	return s
}

// begin is the begin of a transaction.
func (s *scene) begin() *cycles.Txn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now++
	return &cycles.Txn{Began: s.now}
}

// end adds a transaction to the history.
func (s *scene) end(t *cycles.Txn, o cycles.Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now++
	t.Ended, t.Outcome, t.Name = s.now, o, fmt.Sprint("T", len(s.history)+1)
	s.history = append(s.history, *t)
}

// querier runs the statements of a transaction at one database.
type querier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// work appends to some lists of a database, and locks and reads others. All transactions lock in
// the same order, so there is no deadlock.
func (s *scene) work(ctx context.Context, q querier, at int, t *cycles.Txn) error {
	sure := random.IntN(lists)
	for i := range lists {
		name := fmt.Sprintf("%s.%d", servers[at].Name(), i)
		var seen []int
		switch dice := random.IntN(3); {
		case i == sure || dice == 0:
			s.mu.Lock()
			s.value++
			value := s.value
			s.mu.Unlock()
			t.Ops = append(t.Ops, cycles.Op{List: name, Value: value})
			if err := q.QueryRow(ctx, appendSQL, fmt.Sprint(i), value).Scan(&seen); err != nil {
				return err
			}
		case dice == 1:
			if err := q.QueryRow(ctx, lockSQL, fmt.Sprint(i)).Scan(&seen); err != nil {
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
func (s *scene) write(ctx context.Context) error {
	t := s.begin()
	var err error
	switch at := random.IntN(len(s.pools)); random.IntN(4) {
	case 0:
		err = pgx.BeginFunc(ctx, s.pools[at], func(tx pgx.Tx) error {
			return s.work(ctx, tx, at, t)
		})
	default:
		err = s.client.InTx(ctx, func(ctx context.Context) error {
			for i, db := range s.writing {
				if i == at {
					continue
				}
				if err := s.work(ctx, db, i, t); err != nil {
					return err
				}
			}
			return nil
		}, client.Ack(s.ack))
	}
	if err != nil {
		return err
	}
	s.end(t, cycles.Committed)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	s.ended.Broadcast()
	return nil
}

// read reads two databases, and one of them twice.
func (s *scene) read(ctx context.Context) {
	t := s.begin()
	p := &readerPause{scene: s}
	ctx = context.WithValue(ctx, readerPause{}, p)
	err := s.client.ReadTx(ctx, func(ctx context.Context) error {
		for _, at := range []int{0, 1, 0} {
			for i := range lists {
				var seen []int
				err := s.reading[at].QueryRow(ctx, readSQL, fmt.Sprint(i)).Scan(&seen)
				if err != nil {
					return err
				}
				t.Ops = append(t.Ops, cycles.Op{Read: true, Seen: seen,
					List: fmt.Sprintf("%s.%d", s.reading[at].Resource(), i)})
			}
			p.second.Do(s.awaitWrites)
		}
		return nil
	}, s.reading[0], s.reading[1], s.level)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refused = append(s.refused, err)
		return
	}
	s.end(t, cycles.Committed)
}

// readerPause lets others commit between the snapshots of a reader, and between its statements:
// once each, because some attempts of a reader hold back all commits.
type readerPause struct {
	scene         *scene
	first, second sync.Once
}

// newPool makes a pool for all writers and readers. If it is patient, a reader pauses before it has
// a connection.
func newPool(t *testing.T, srv *pghost.Server, patient bool) *pgxpool.Pool {
	t.Helper()
	conf, err := pgxpool.ParseConfig(srv.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	// A read at the level Strict takes a second connection for a moment.
	conf.MaxConns = writers + 2*readers
	conf.PrepareConn = func(ctx context.Context, _ *pgx.Conn) (bool, error) {
		if p, ok := ctx.Value(readerPause{}).(*readerPause); ok && patient {
			p.first.Do(p.scene.awaitWrites)
		}
		return true, nil
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// awaitWrites waits until up to three transactions have ended.
func (s *scene) awaitWrites() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for until := s.writes + random.IntN(4); s.writes < until && !s.stopped; {
		s.ended.Wait()
	}
}

// stop ends the writers, and the pauses of readers.
func (s *scene) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	s.ended.Broadcast()
}

// run has everybody work until there are so many more reads, and returns what the history shows.
func (s *scene) run(t *testing.T, reads int) *cycles.Report {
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
