package pgxtx_test

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/txn"
)

// groupBank is a real bank with a group over both databases.
type groupBank struct {
	*banktest.World
	*pgxtx.Group
}

func newGroupBank(t *testing.T, change ...func(*pgxpool.Config)) groupBank {
	bk, _ := realBank(t, change...)
	return groupBank{World: bk}.with(pgxtx.GroupConfig{})
}

// with returns the bank with another group. By default no limit of time expires in it.
func (g groupBank) with(cfg pgxtx.GroupConfig) groupBank {
	if cfg.Timeout == 0 {
		cfg.Timeout = 5 * time.Minute
	}
	g.Group = pgxtx.NewGroup(g.Client, []*pgxtx.DB{g.B, g.A}, cfg)
	return g
}

const coveredDebit = `UPDATE acct SET bal = bal - $1 WHERE id = 'alice' AND bal >= $1`

func (g groupBank) transfer(amount int) *pgxtx.Member {
	m := &pgxtx.Member{}
	m.QueueExactly(g.A, 1, coveredDebit, amount)
	m.QueueExactly(g.B, 1, credit, amount)
	return m
}

// transferAnd is a transfer with one more statement.
func (g groupBank) transferAnd(amount int, db *pgxtx.DB, sql string, args ...any) *pgxtx.Member {
	m := g.transfer(amount)
	m.Queue(db, sql, args...)
	return m
}

// start calls Do in the background. The result waits for it.
func (g groupBank) start(ctx context.Context, m *pgxtx.Member) func() error {
	done := make(chan error, 1)
	go func() { done <- g.Do(ctx, m) }()
	return sync.OnceValue(func() error { return <-done })
}

// hold keeps a transaction of the group within its first pass, until release is called.
func (g groupBank) hold(ctx context.Context) (release func() error) {
	inside, released := make(chan struct{}), make(chan struct{})
	enter := sync.OnceFunc(func() { close(inside) })
	var m pgxtx.Member
	m.Queue(g.A, "SELECT 1").Read(func(pgx.Rows) error {
		enter()
		<-released
		return nil
	})
	wait := g.start(ctx, &m)
	go func() {
		_ = wait() // It may expire before its pass; release returns the error.
		enter()
	}()
	<-inside
	return func() error {
		close(released)
		return wait()
	}
}

func (g groupBank) awaitWaiting(queued, parked int) {
	g.T.Helper()
	eventually(g.T, fmt.Sprintf("%d members wait, and %d are parked", queued, parked), func() bool {
		q, p := g.Waiting()
		return q == queued && p == parked
	})
}

// startTogether has the members taken into one pass, in this order.
func (g groupBank) startTogether(members ...*pgxtx.Member) (waits []func() error) {
	g.T.Helper()
	release := g.hold(g.T.Context())
	for i, m := range members {
		waits = append(waits, g.start(g.T.Context(), m))
		g.awaitWaiting(i+1, 0)
	}
	_ = release() // Some tests let every commit fail.
	return waits
}

func (g groupBank) doTogether(members ...*pgxtx.Member) (errs []error) {
	g.T.Helper()
	for _, wait := range g.startTogether(members...) {
		errs = append(errs, wait())
	}
	return errs
}

func wantNoErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Error(err)
	}
}

func TestMembersShareOneTransaction(t *testing.T) {
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement,
		pgx.QueryExecModeSimpleProtocol} {
		t.Run(mode.String(), func(t *testing.T) {
			g := newGroupBank(t, func(c *pgxpool.Config) {
				c.ConnConfig.DefaultQueryExecMode, c.MaxConns = mode, 1
			})
			first, second := g.transfer(10), g.transfer(20)
			var left [2]int
			var now [2]time.Time
			var names []string
			for i, m := range []*pgxtx.Member{first, second} {
				m.Queue(g.A, `SELECT bal, now() FROM acct WHERE id = $1`, "alice").
					Scan(&left[i], &now[i])
			}
			second.QueueExactly(g.B, 2, `SELECT id FROM acct ORDER BY id`).
				Read(func(rows pgx.Rows) (err error) {
					names, err = pgx.CollectRows(rows, pgx.RowTo[string])
					return err
				})
			wantNoErrors(t, g.doTogether(first, second)...)
			g.WantNow(70, 130)
			if left != [2]int{90, 70} || !now[0].Equal(now[1]) ||
				fmt.Sprint(names) != "[alice bob]" || second.Position() != first.Position()+1 {
				t.Errorf("the members have read %v, %v and %v", left, now, names)
			}
			d, err := g.Coord.Details(t.Context(), first.Result().ID)
			if err != nil || d.ID != second.Result().ID || d.GroupSize != 2 || d.Label != "group" {
				t.Errorf("the coordinator knows %+v, %v", d, err)
			}
		})
	}
}

// faultyMembers fail through their own fault, by words of their errors.
func faultyMembers(g groupBank) map[string]*pgxtx.Member {
	noRow, refused := g.transfer(1), g.transfer(1)
	noRow.Queue(g.B, `SELECT 1 WHERE false`).Scan(new(int))
	refused.Queue(g.A, `SELECT 1`).Read(func(pgx.Rows) error { return errors.New("not liked") })
	return map[string]*pgxtx.Member{
		"statement 1: pgbranch: a statement affected another": g.transfer(101),
		"statement 3: ERROR: new row for relation":            g.transferAnd(1, g.B, credit, -999),
		"42P01":                 g.transferAnd(1, g.B, `DELETE FROM nowhere`),
		"42601":                 g.transferAnd(1, g.A, `SELECT 1; COMMIT`),
		"22012":                 g.transferAnd(1, g.A, `SELECT 1 / unnest('{1,0}'::int[])`),
		"failed to encode args": g.transferAnd(1, g.B, credit, struct{}{}),
		"at most 2097152 bytes": g.transferAnd(1, g.A, `SELECT $1::bytea`, make([]byte, 2<<20)),
		"arguments must have at most": g.transferAnd(1, g.A, `SELECT xmin, $1::bytea FROM acct`,
			make([]byte, 2<<20)),
		"no rows in result set": noRow,
		"not liked":             refused,
		"23505":                 g.transferAnd(1, g.B, `INSERT INTO once VALUES (1), (1)`),
		"cannot be prepared":    g.transferAnd(1, g.B, `SELECT pg_notify('a', 'b')`),
		"57P01": g.transferAnd(1, g.B,
			`SELECT pg_terminate_backend(pg_backend_pid())`),
	}
}

func TestFailingMemberFailsNoOther(t *testing.T) {
	g := newGroupBank(t)
	paid := 0
	for says, m := range faultyMembers(g) {
		errs := g.doTogether(g.transfer(1), m, g.transfer(2))
		wantNoErrors(t, errs[0], errs[2])
		if a := wantAborted(t, errs[1]); !strings.Contains(a.Error(), says) {
			t.Errorf("want %q: %v", says, a)
		}
		paid += 3
		g.WantNow(100-paid, 100+paid)
	}
}

func TestManyMembersFailInOneGroup(t *testing.T) {
	g := newGroupBank(t)
	var members []*pgxtx.Member
	for range 10 {
		members = append(members, g.transferAnd(1, g.B, credit, -999), g.transfer(1),
			g.transfer(999))
	}
	for i, err := range g.doTogether(members...) {
		if _, isOwn := errors.AsType[*pgxtx.MemberError](err); isOwn != (i%3 != 1) {
			t.Errorf("member %d: %v", i, err)
		}
	}
	g.WantNow(90, 110)
}

// The first member takes all money and then fails, so the second one finds none at first.
func TestFailureAfterAnUndoneMemberIsNoAnswer(t *testing.T) {
	for name, sql := range map[string]string{"in its pass": `SELECT 1 / 0`,
		"at PREPARE": `SELECT app.ring()`} {
		t.Run(name, func(t *testing.T) {
			g := newGroupBank(t)
			createApp(t, srvB, ringSQL)
			second := &pgxtx.Member{}
			second.QueueExactly(g.A, 1, coveredDebit, 100)
			errs := g.doTogether(g.transferAnd(100, g.B, sql), second)
			wantAborted(t, errs[0])
			if errs[1] != nil {
				t.Fatal("a false failure:", errs[1])
			}
			g.WantNow(0, 100)
		})
	}
}

func TestConstraintsAreCheckedAtTheEndOfEachMember(t *testing.T) {
	g := newGroupBank(t)
	const insert, remove = `INSERT INTO once VALUES (1), (1)`,
		`DELETE FROM once WHERE ctid = (SELECT min(ctid) FROM once)`
	var breaks, repairs, both pgxtx.Member
	breaks.Queue(g.A, `SELECT 1`)
	breaks.Queue(g.A, insert)
	repairs.Queue(g.A, `DELETE FROM once`)
	both.Queue(g.A, insert)
	both.Queue(g.A, remove)
	errs := g.doTogether(&breaks, &repairs, &both)
	if errs[0] == nil {
		t.Fatal("a later member has repaired a violation")
	}
	wantNoErrors(t, errs[1:]...)
	if n := scan[int](t, srvA, `SELECT count(*) FROM once`); n != 1 {
		t.Errorf("%d rows", n)
	}
}

func TestConstraintsOfOneStatementAreDeferred(t *testing.T) {
	g := newGroupBank(t)
	exec(t, srvA, `CREATE OR REPLACE FUNCTION insert_twice() RETURNS int LANGUAGE plpgsql AS $$BEGIN
		INSERT INTO once VALUES (1), (1); DELETE FROM once; RETURN 1; END$$`)
	var m pgxtx.Member
	m.Queue(g.A, `SELECT insert_twice()`)
	wantNoErrors(t, append(g.doTogether(g.transfer(1), &m), g.Do(t.Context(), &m))...)
}

func TestGroupHasTheDefaultsOfItsClient(t *testing.T) {
	for _, opt := range []client.Option{client.Delegate("bank_a"), client.Ack(txn.AckDecided),
		client.Retry(3)} {
		t.Run("", func(t *testing.T) {
			g := newGroupBank(t)
			replacePoolA(g.World, func(c *pgxpool.Config) {
				c.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeExec
			})
			g.Client = client.New(g.Coord, opt)
			g = g.with(pgxtx.GroupConfig{})
			errs := g.doTogether(g.transfer(1), g.transfer(999), g.transfer(2))
			wantNoErrors(t, errs[0], errs[2])
			for range 3 {
				var m pgxtx.Member
				m.QueueExactly(g.B, 1, credit, 10)
				wantNoErrors(t, g.Do(t.Context(), &m))
			}
			g.WantNow(97, 133)
			exec(t, srvA, `DELETE FROM gavel.marker`)
		})
	}
}

func TestKeyedMemberHappensOnce(t *testing.T) {
	g := newGroupBank(t)
	exec(t, srvA, `DELETE FROM gavel.received`)
	keyed := func(m *pgxtx.Member, key, body string) *pgxtx.Member {
		m.OnceWithBody(g.A, "pay", key, []byte(body))
		return m
	}
	errs := g.doTogether(keyed(g.transfer(999), "k", ""), keyed(g.transfer(100), "k", ""),
		keyed(g.transfer(100), "k", ""))
	if !errors.Is(errs[0], pgxtx.ErrRows) && !errors.Is(errs[0], pgxtx.ErrDuplicate) ||
		errs[1] != nil || !errors.Is(errs[2], pgxtx.ErrDuplicate) {
		t.Errorf("in one group: %v", errs)
	}
	plain := g.transfer(0)
	plain.Once(g.A, "pay", "k")
	for _, m := range []*pgxtx.Member{plain, keyed(g.transfer(100), "k", ""),
		keyed(g.transferAnd(0, g.B, `DELETE FROM dropped_since`), "k", "")} {
		if err := g.Do(t.Context(), m); !errors.Is(err, pgxtx.ErrDuplicate) {
			t.Errorf("a repetition is not told so: %v", err)
		}
	}
	other := keyed(g.transfer(0), "k", "x")
	if err := g.Do(t.Context(), other); !errors.Is(err, pgxtx.ErrKeyReused) {
		t.Errorf("another body: %v", err)
	}
	elsewhere := g.transfer(0)
	elsewhere.Once(g.B, "pay", "k")
	if err := g.Do(t.Context(), elsewhere); !errors.Is(err, pgxtx.ErrNoOutbox) {
		t.Errorf("without the table: %v", err)
	}
	g.WantNow(0, 200)
}

func TestMessagesAreThoseOfCommittedMembers(t *testing.T) {
	g := newGroupBank(t)
	topic := fmt.Sprint("group-", time.Now().UnixNano())
	t.Cleanup(func() { exec(t, srvA, `DELETE FROM gavel.message`) })
	var members []*pgxtx.Member
	for _, amount := range []int{1, 999, 2, 3} {
		m := g.transfer(amount)
		m.Publish(g.A, pgxtx.Message{Topic: topic, Key: "k", Payload: fmt.Append(nil, amount)})
		members = append(members, m)
	}
	g.doTogether(members...)
	if got := messages(t, topic); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("messages %v", got)
	}
}

func TestInvalidMemberIsRefused(t *testing.T) {
	g := newGroupBank(t)
	long, twoKeys, noKey, message := g.transfer(1), g.transfer(1), g.transfer(1), g.transfer(1)
	for range pgxtx.MaxMemberStatements {
		long.Queue(g.A, `SELECT 1`)
	}
	twoKeys.Once(g.A, "a", "1")
	twoKeys.Once(g.A, "a", "2")
	noKey.Once(g.A, "a", "")
	message.Publish(g.A, pgxtx.Message{})
	for says, m := range map[string]*pgxtx.Member{
		`(got "SET")`:       g.transferAnd(1, g.A, `/* a */ set local role app`),
		`(got "SAVEPOINT")`: g.transferAnd(1, g.A, `SAVEPOINT gavel_group`),
		`(got "DO")`:        g.transferAnd(1, g.A, `DO ''`),
		"set_config would":  g.transferAnd(1, g.A, `SELECT SET_CONFIG('a.b', 'c', true)`),
		"NUL character":     g.transferAnd(1, g.A, "SELECT \x00"),
		"argument a found":  g.transferAnd(1, g.A, `SELECT @a`, pgx.StrictNamedArgs{}),
		"no pgx.QueryExec":  g.transferAnd(1, g.A, `SELECT 1`, pgx.QueryExecModeExec),
		"given to NewGroup": g.transferAnd(1, pgxtx.New("bank_c", g.PoolA), `SELECT 1`),
		"at most 256":       long, "at most one key": twoKeys, "1 to 200 bytes": noKey,
		"a topic must": message, "must have a statement": {},
	} {
		err := g.Do(t.Context(), m)
		if !errors.Is(err, pgxtx.ErrMember) || !strings.Contains(err.Error(), says) {
			t.Errorf("want %q: %v", says, err)
		}
	}
	g.WantNow(100, 100)
}

func TestGroupWeakensNoIsolation(t *testing.T) {
	g := newGroupBank(t, func(c *pgxpool.Config) {
		c.ConnConfig.RuntimeParams["default_transaction_isolation"] = "serializable"
	})
	for _, opt := range []client.Option{client.Name(""), client.Isolation(client.RepeatableRead)} {
		g.Client = client.New(g.Coord, opt)
		err := g.with(pgxtx.GroupConfig{}).Do(t.Context(), g.transfer(1))
		if !errors.Is(err, client.ErrOption) {
			t.Error(err)
		}
	}
	g.Client = client.New(g.Coord, client.Isolation(client.ReadCommitted))
	wantNoErrors(t, g.with(pgxtx.GroupConfig{}).Do(t.Context(), g.transfer(1)))
	for _, cfg := range []pgxtx.GroupConfig{{MaxMembers: -1}, {Patience: time.Minute},
		{Setup: map[string]string{"bank_c": "SELECT"}}} {
		if err := g.with(cfg).Do(t.Context(), g.transfer(1)); !errors.Is(err, client.ErrOption) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
	g.WantNow(99, 101)
}

func TestMemberJoinsTheTransactionOfItsContext(t *testing.T) {
	g := newGroupBank(t).with(pgxtx.GroupConfig{
		Setup: map[string]string{"bank_b": "SET LOCAL app.tenant = 'ann' -- of all members"}})
	var tenant string
	m := g.transfer(10)
	m.Queue(g.B, `SELECT current_setting('app.tenant') AS asset_config`).Scan(&tenant)
	for want, last := range map[error]groupBank{pgxtx.ErrRows: g.with(pgxtx.GroupConfig{}),
		client.ErrNested: g} {
		err := g.Client.InTx(t.Context(), func(ctx context.Context) error {
			wantNoErrors(t, g.with(pgxtx.GroupConfig{}).Do(ctx, g.transfer(10)))
			_ = last.Do(ctx, g.transfer(91))
			return nil
		})
		if !errors.Is(err, want) {
			t.Error(err)
		}
	}
	g.WantNow(100, 100)
	withSession, session := client.WithSession(t.Context())
	for _, ctx := range []context.Context{t.Context(), withSession} {
		tenant = ""
		if err := g.Do(ctx, m); err != nil || tenant != "ann" {
			t.Errorf("tenant %q, %v", tenant, err)
		}
	}
	if session.Token() == "" {
		t.Error("the session has seen nothing")
	}
	g.WantNow(80, 120)
}

type panickingValue struct{}

func (panickingValue) Value() (driver.Value, error) { panic("no value") }

func TestPanicGoesToTheCallerOfDo(t *testing.T) {
	g := newGroupBank(t)
	defer func() {
		if got := fmt.Sprint(recover()); !strings.HasPrefix(got, "no value") {
			t.Errorf("recovered %s", got)
		}
		wantNoErrors(t, g.Do(t.Context(), g.transfer(1)))
		g.WantNow(99, 101)
	}()
	_ = g.Do(t.Context(), g.transferAnd(1, g.A, `SELECT $1::int`, panickingValue{}))
}

func TestChangedTableFailsNoMember(t *testing.T) {
	g := newGroupBank(t, singleSession)
	t.Cleanup(func() { exec(t, srvB, `ALTER TABLE acct DROP IF EXISTS note`) })
	for _, change := range []string{`SELECT`, `ALTER TABLE acct ADD note text`} {
		exec(t, srvB, change)
		wantNoErrors(t, g.doTogether(g.transferAnd(1, g.B, `SELECT * FROM acct`), g.transfer(1))...)
	}
	_, err := g.PoolA.Exec(t.Context(), `DEALLOCATE gavel_queued_2`)
	wantNoErrors(t, append(g.doTogether(g.transfer(1), g.transfer(1)), err)...)
	g.WantNow(94, 106)
}

func TestWiderColumnFailsNoMember(t *testing.T) {
	g := newGroupBank(t, singleSession)
	t.Cleanup(func() { exec(t, srvB, `DROP TABLE wide`) })
	for _, arg := range []any{int64(1) << 40, "1099511627776"} {
		exec(t, srvB, `DROP TABLE IF EXISTS wide; CREATE TABLE wide (n int)`)
		sql := fmt.Sprintf(`INSERT INTO wide VALUES ($1) -- %T`, arg)
		wantNoErrors(t, g.Do(t.Context(), g.transferAnd(1, g.B, sql, 1)))
		exec(t, srvB, `ALTER TABLE wide ALTER n TYPE bigint`)
		wantNoErrors(t, g.Do(t.Context(), g.transferAnd(1, g.B, sql, arg)))
	}
}

func TestMemberSeesCommitsBeforeLockInSetup(t *testing.T) {
	g := newGroupBank(t).with(pgxtx.GroupConfig{Setup: map[string]string{"bank_a": lockOnce}})
	defer insertUnderLock(t, func() bool {
		return scan[int](t, srvA, `SELECT count(*) FROM pg_locks WHERE NOT granted`) > 0
	})()
	m := g.transfer(1)
	m.QueueExactly(g.A, 1, `SELECT FROM once`)
	wantNoErrors(t, g.Do(t.Context(), m))
}
