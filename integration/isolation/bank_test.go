//go:build integration || soak

package isolation_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// tellers write and auditors read, all at the same time.
	tellers  = 12
	auditors = 48
	// reserve is the time in which everything ends before the deadline of the test.
	reserve = 30 * time.Second
	// accounts is how many each bank has, with 1,000 in each.
	accounts = 64
	money    = 2 * accounts * 1000

	accountSQL = `CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL)
		WITH (fillfactor = 50);
		INSERT INTO account SELECT i, 1000 FROM generate_series(0, 63) i`
	paySQL = `UPDATE account SET balance = balance + $2 WHERE id = $1`
	sumSQL = `SELECT sum(balance)::bigint FROM account`
)

// counted is a connection to the coordinators that counts what reads ask for.
type counted struct {
	*remote.Client
	// reopened counts snapshots that were opened again, and held the reads for which commits
	// were held.
	reopened, held atomic.Int64
}

// StartRead implements client.Snapshotter.
func (c *counted) StartRead(ctx context.Context, r txn.ReadStart) (string, error) {
	if r.Hold {
		c.held.Add(1)
	}
	return c.Client.StartRead(ctx, r)
}

// CheckRead implements client.Snapshotter.
func (c *counted) CheckRead(ctx context.Context, r txn.ReadCheck) ([]string, error) {
	behind, err := c.Client.CheckRead(ctx, r)
	c.reopened.Add(int64(len(behind)))
	return behind, err
}

// bank has its accounts at two databases, and two coordinators that share a log.
type bank struct {
	t      *testing.T
	sides  [2]*side
	nodes  [2]*node
	conn   *counted
	client *client.Client

	// gate is shut while a database is down, and no client asks for it all the time then.
	gate sync.RWMutex
	// reads and wrong count reads, and paid transfers.
	reads, wrong, paid atomic.Int64
	mu                 sync.Mutex
	// refused counts reads without an answer, by their reason.
	refused map[string]int
}

func openBank(t *testing.T) *bank {
	t.Helper()
	b := &bank{t: t, refused: map[string]int{}}
	binary, log := testdb.Gavel(t), testdb.Etcd(t, etcdhost.Config{}).URL("bank")
	testproc.MustRun(t, exec.Command(binary, "log", "init", log))
	markers := strings.Join(pgbranch.MarkerSchema("postgres"), ";")
	b.sides = [2]*side{newSide(t, "bank_a", accountSQL, markers), newSide(t, "bank_b", accountSQL)}
	var addresses []string
	for i := range b.nodes {
		dir := t.TempDir()
		n := &node{binary: binary, args: []string{
			"coordinator", "--data", log, "--witness", dir,
			"--grace", "500ms", "--sweep", "100ms"}, address: testmain.ReservedAddr(t)}
		for _, s := range b.sides {
			n.args = append(n.args, "--resource", s.name+"=env:AT_"+s.name)
			n.env = append(n.env, "AT_"+s.name+"="+s.dsn())
		}
		n.launch(t)
		b.nodes[i] = n
		addresses = append(addresses, n.address)
	}
	conn, err := remote.Dial(strings.Join(addresses, ","))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	awaitResources(t, conn, b.sides[0].name, b.sides[1].name)
	b.conn = &counted{Client: conn}
	b.client = client.New(b.conn)
	return b
}

// openBankWithoutStandbys has only servers: two databases, and one coordinator as both nodes, with
// its log in a directory.
func openBankWithoutStandbys(t *testing.T) *bank {
	t.Helper()
	n := &node{binary: testdb.Gavel(t),
		args: []string{"coordinator", "--data", testdb.Log(t),
			"--grace", "500ms", "--sweep", "100ms"}}
	b := &bank{t: t, nodes: [2]*node{n, n}}
	for i, name := range []string{"bank_a", "bank_b"} {
		srv := testdb.StartPostgres(t, pghost.Config{Name: name, Settings: bankSettings()})
		b.sides[i] = &side{name: name}
		b.sides[i].primary.Store(srv)
		b.exec(i, pgbranch.MarkerSchema("postgres")...)
		n.args = append(n.args, "--resource", name+"=env:AT_"+name)
		n.env = append(n.env, "AT_"+name+"="+b.sides[i].dsn())
	}
	n.launch(t)
	return b
}

func (b *bank) exec(side int, statements ...string) {
	b.t.Helper()
	primary := b.sides[side].primary.Load()
	if err := primary.Exec(b.t.Context(), "postgres", strings.Join(statements, ";")); err != nil {
		b.t.Fatal(err)
	}
}

// pay moves money from one database to the other. What becomes of it while servers die is for other
// tests: here it only has to be seen whole.
func (b *bank) pay(ctx context.Context, n int) {
	amount := random.IntN(100) - 50
	how := client.Ack([]txn.AckLevel{txn.AckApplied, txn.AckDecided}[n%2])
	if n%16 == 0 {
		how = client.Delegate(b.sides[0].name)
	}
	err := b.client.InTx(ctx, func(ctx context.Context) error {
		if _, err := b.sides[0].db.Exec(ctx, paySQL, random.IntN(accounts), amount); err != nil {
			return err
		}
		_, err := b.sides[1].db.Exec(ctx, paySQL, random.IntN(accounts), -amount)
		return err
	}, how)
	if err == nil {
		b.paid.Add(1)
	}
}

// audit adds up all accounts. One read in eight is strict.
func (b *bank) audit(ctx context.Context, n int) {
	level := client.RepeatableRead
	if n%8 == 0 {
		level = client.Strict
	}
	var sums [2]int
	err := b.client.ReadTx(ctx, func(ctx context.Context) error {
		for i, s := range b.sides {
			if err := s.db.QueryRow(ctx, sumSQL).Scan(&sums[i]); err != nil {
				return err
			}
		}
		return nil
	}, b.sides[0].db, b.sides[1].db, level)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		b.refuse(err)
	case sums[0]+sums[1] != money:
		b.wrong.Add(1)
		b.t.Errorf("%s: %d and %d are %d, want %d", level, sums[0], sums[1], sums[0]+sums[1], money)
	default:
		b.reads.Add(1)
	}
}

func (b *bank) refuse(err error) {
	why := cmp.Or(string(txn.ReasonOf(err)), "connection")
	if errors.Is(err, client.ErrLocalCommits) {
		why = "commits went on"
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refused[why]++
}

// all has some do something again and again until ctx ends.
func (b *bank) all(
	ctx context.Context, join *sync.WaitGroup, some int, do func(context.Context, int),
) {
	for range some {
		join.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				b.gate.RLock()
				//nolint:staticcheck // Nothing needs the lock: this only waits for it.
				b.gate.RUnlock()
				do(ctx, n)
			}
		})
	}
}

// fault is what happens to the bank while it works.
type fault struct {
	name   string
	strike func(ctx context.Context, b *bank, i int) error
}

func faults() []fault {
	return []fault{
		{"coordinators killed", func(_ context.Context, b *bank, i int) error {
			b.nodes[i].proc.Kill()
			return b.nodes[i].start()
		}},
		{"databases killed", func(ctx context.Context, b *bank, i int) error {
			return b.sides[i].restart(ctx, &b.gate)
		}},
		{"failovers of databases", func(ctx context.Context, b *bank, i int) error {
			return b.sides[i].failOver(ctx, &b.gate)
		}},
	}
}

// TestBank reads the sum of all accounts while money moves between the databases, coordinators and
// databases are killed, and standbys take over. GAVEL_READS sets the number of reads.
func TestBank(t *testing.T) {
	want := int64(900)
	if text := os.Getenv("GAVEL_READS"); text != "" {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		want = n
	}
	strikes := max(int64(len(faults())), want/20_000)
	b := openBank(t)
	ctx, cancel := context.WithCancel(t.Context())
	var join sync.WaitGroup
	t.Cleanup(func() { cancel(); join.Wait() })
	b.all(ctx, &join, tellers, b.pay)
	b.all(ctx, &join, auditors, b.audit)
	struck := map[string]int{}
	defer b.tell(struck)
	for i := 0; b.reads.Load() < want && !t.Failed(); i++ {
		if !b.progress(want / strikes) {
			t.Errorf("the time is over after %d of %d reads", b.reads.Load(), want)
			break
		}
		f := faults()[i%len(faults())]
		if err := f.strike(ctx, b, i/len(faults())%2); err != nil {
			t.Fatalf("%s: %v", f.name, err)
		}
		struck[f.name]++
	}
	b.progress(100)
	cancel()
	join.Wait()
	b.settle()
}

// progress waits for more reads, and for a transfer. Each read comes within a minute. It reports
// false if the test has to end before that.
func (b *bank) progress(more int64) bool {
	b.t.Helper()
	deadline, limited := b.t.Deadline()
	paid := b.paid.Load()
	testmain.Await(b.t, "a transfer commits", func() bool { return b.paid.Load() > paid })
	for want := b.reads.Load() + more; b.reads.Load() < want; {
		reads := b.reads.Load()
		testmain.Await(b.t, "a read succeeds", func() bool { return b.reads.Load() > reads })
		if limited && time.Until(deadline) < reserve {
			return false
		}
	}
	return true
}

// settle waits until nothing is prepared, and adds up all accounts without gavel.
func (b *bank) settle() {
	b.t.Helper()
	sum := 0
	for _, s := range b.sides {
		testmain.Await(b.t, "nothing is prepared at "+s.name, func() bool {
			return banktest.Scan[int](b.t, s.primary.Load(),
				"SELECT count(*) FROM pg_prepared_xacts") == 0
		})
		sum += banktest.Scan[int](b.t, s.primary.Load(), sumSQL)
	}
	if sum != money {
		b.t.Errorf("in the end there are %d, want %d", sum, money)
	}
}

// tell prints what has happened.
func (b *bank) tell(struck map[string]int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	reads := b.reads.Load()
	b.t.Logf("reads: %d reads, %d wrong; %d transfers; %.2f snapshots opened again per read, "+
		"commits held back for %.1f %%; %s; refused: %s", reads, b.wrong.Load(), b.paid.Load(),
		float64(b.conn.reopened.Load())/float64(reads),
		100*float64(b.conn.held.Load())/float64(reads), listed(struck), listed(b.refused))
}

func listed(counts map[string]int) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s %d", name, counts[name]))
	}
	return strings.Join(parts, ", ")
}
