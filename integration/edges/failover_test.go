//go:build integration || soak

package edges

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// pair is a bank at a primary with an asynchronous standby, and a second bank.
type pair struct {
	primary, standby *pghost.Server
	a, b             *bank
	volume           volume
	// role is that of the coordinator at a.
	role string
}

func newPair(t *testing.T) *pair {
	p := &pair{primary: testdb.StartPostgres(t, pghost.Config{Name: "primary"}),
		volume: newVolume(t),
		role:   "postgres"}
	must(t, p.primary.Exec(t.Context(), "postgres", roles))
	p.a, p.b = newBank(t, p.primary, "a"), newBank(t, server, "b")
	p.standby = testdb.StartPostgres(t, pghost.Config{Name: "standby", StandbyOf: p.primary})
	return p
}

// start opens a coordinator that finds the primary among both servers.
func (p *pair) start(t *testing.T, edits ...func(*coordinator.Config)) *node {
	at := *p.a
	at.dsn = fmt.Sprintf("host=%s,%s port=%d,%d dbname=%s user=%s target_session_attrs=read-write",
		socketDir(t, p.primary), socketDir(t, p.standby), p.primary.Port(), p.standby.Port(),
		at.database, p.role)
	return start(t, p.volume, []*bank{&at, p.b}, edits...)
}

func socketDir(t *testing.T, srv *pghost.Server) string {
	config, err := pgconn.ParseConfig(srv.DSN(""))
	must(t, err)
	return config.Host
}

// replicate waits until the standby has everything.
func (p *pair) replicate(t *testing.T) {
	var lsn string
	must(t, p.a.pool.QueryRow(t.Context(), "SELECT pg_current_wal_lsn()::text").Scan(&lsn))
	testmain.Await(t, "the standby has caught up", func() bool {
		return p.a.number(t, "SELECT count(*) FROM pg_stat_replication WHERE flush_lsn >= $1",
			lsn) == 1
	})
}

// cut ends the replication.
func (p *pair) cut(t *testing.T) {
	p.replicate(t)
	must(t, p.standby.Exec(t.Context(), "postgres", "ALTER SYSTEM SET primary_conninfo = ''"))
	must(t, p.standby.Exec(t.Context(), "postgres", "SELECT pg_reload_conf()"))
	testmain.Await(t, "the standby has left", func() bool {
		return p.a.number(t, "SELECT count(*) FROM pg_stat_replication") == 0
	})
}

func (p *pair) failOver(t *testing.T) {
	p.primary.Kill()
	must(t, p.standby.Promote(t.Context()))
	p.a.connect(t, p.standby)
}

// transfers returns the id of the last one, when all have ended.
func (p *pair) transfers(t *testing.T, n *node, opts ...client.Option) txn.ID {
	var last txn.Result
	for range 20 {
		must(t, n.transfer(t.Context(), p.a, p.b, append(opts, client.Report(&last))...))
	}
	must(t, n.Settle(t.Context()))
	return last.ID
}

// loss returns what the coordinator says about the first bank, once it has seen its new server.
func (p *pair) loss(t *testing.T, n *node) string {
	t.Helper()
	testmain.Await(t, "the new timeline is listed", func() bool {
		return n.app.ReadTx(t.Context(), func(context.Context) error { return nil }, p.a.DB,
			client.Strict) == nil
	})
	all, err := n.Resources(t.Context())
	must(t, err)
	if all[1].Loss != "" {
		t.Errorf("the second bank has a loss: %s", all[1].Loss)
	}
	return all[0].Loss
}

func wantLoss(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Fatalf("the loss is %q, want %q", got, want)
	}
}

const lost = "a failover has lost committed transactions"

func TestLossStaysUntilItIsAcknowledged(t *testing.T) {
	p := newPair(t)
	n := p.start(t)
	kept := p.transfers(t, n)
	p.cut(t)
	last := p.transfers(t, n)
	p.failOver(t)
	got := p.loss(t, n)
	wantLoss(t, got, lost)
	wantLoss(t, got, last.String())
	if strings.Contains(got, kept.String()) {
		t.Errorf("the loss names %s, which the standby has: %s", kept, got)
	}
	wantLoss(t, n.lines.String(), `level=ERROR msg="a failover has lost commits`)
	must(t, n.transfer(t.Context(), p.a, p.b))

	n.kill()
	n = p.start(t)
	notices, err := n.Notices(t.Context())
	must(t, err)
	wantLoss(t, strings.Join(notices, "\n"), last.String()+"; run: gavel recover --restored a")
	if err := n.AcknowledgeLoss(t.Context(), "a"); txn.ReasonOf(err) != txn.ReasonInvalid {
		t.Errorf("without a reason: %v", err)
	}
	must(t, n.AcknowledgeLoss(txn.WithOperator(t.Context(), txn.Operator{Reason: "booked"}), "a"))
	n.kill()
	wantLoss(t, p.loss(t, p.start(t)), "")
}

func TestLossIsFoundAfterARestart(t *testing.T) {
	for name, snapshotEvery := range map[string]int64{"from records": 0, "from a snapshot": 1} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			n := p.start(t, func(cfg *coordinator.Config) { cfg.SnapshotEvery = snapshotEvery })
			p.cut(t)
			last := p.transfers(t, n)
			// The lock's records follow the last END, and make it durable.
			for range 20 {
				must(t, n.writeLocked(t, "flush", p.b))
			}
			n.kill()
			p.failOver(t)
			got := p.loss(t, p.start(t))
			wantLoss(t, got, lost)
			wantLoss(t, got, last.String())
		})
	}
}

func TestLossOfADelegateIsFound(t *testing.T) {
	p := newPair(t)
	n := p.start(t)
	p.cut(t)
	last := p.transfers(t, n, client.Delegate("a"))
	p.failOver(t)
	got := p.loss(t, n)
	wantLoss(t, got, lost)
	wantLoss(t, got, last.String())
}

// TestLosslessFailoverRaisesNothing: the standby lacks only work that is not gavel's.
func TestLosslessFailoverRaisesNothing(t *testing.T) {
	p := newPair(t)
	n := p.start(t)
	p.transfers(t, n)
	p.transfers(t, n, client.Delegate("a"))
	p.cut(t)
	must(t, p.primary.Exec(t.Context(), p.a.database, "CREATE TABLE local AS SELECT 1"))
	n.kill()
	n = p.start(t)
	p.failOver(t)
	wantLoss(t, p.loss(t, n), "")
}

func TestUnreadHistoryCannotRuleALossOut(t *testing.T) {
	p := newPair(t)
	p.role = "gavel"
	p.a.DB = pgxtx.New("a", p.a.pool, pgxtx.OwnerRole("gavel"))
	n := p.start(t)
	p.transfers(t, n)
	p.replicate(t)
	p.failOver(t)
	got := p.loss(t, n)
	wantLoss(t, got, "cannot be ruled out")
	wantLoss(t, got, `ALTER ROLE "gavel" REPLICATION`)

	must(t, p.standby.Exec(t.Context(), "postgres", "ALTER ROLE gavel REPLICATION"))
	n.kill()
	wantLoss(t, p.loss(t, p.start(t)), "")
}
