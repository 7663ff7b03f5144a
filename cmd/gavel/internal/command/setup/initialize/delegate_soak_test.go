//go:build soak

package initialize_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// unreported loses the report of a delegate's commit. onLoss runs before the first loss.
type unreported struct {
	client.Decider
	onLoss func()
}

func (u *unreported) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if !slices.ContainsFunc(r.Votes,
		func(v txn.BranchVote) bool { return v.Vote == txn.VoteCommitted }) {
		return u.Decider.Commit(ctx, r)
	}
	if u.onLoss != nil {
		u.onLoss()
	}
	u.onLoss = nil
	return txn.Result{}, errors.New("the coordinator is gone")
}

// crashAfterMarker kills a coordinator when only the delegate has committed.
func (in *installation) crashAfterMarker(second *site) {
	in.Helper()
	p := testproc.Serve(in.T, testproc.Command(nil, testdb.Gavel(in.T), "coordinator", "--config",
		in.config))
	p.AwaitResources(in.T, "billing", "orders")
	conn, err := remote.Dial(p.GRPC)
	if err != nil {
		in.Fatal(err)
	}
	defer conn.Close()
	in.client = client.New(&unreported{conn, p.Kill}, client.Timeout(testmain.Timeout),
		client.AskFor(time.Second))
	err = in.run(in.insertOrder(), second.runSQL("billing", "INSERT INTO item VALUES (1)"))
	if !errors.Is(err, txn.ErrUnknown) {
		in.Fatalf("the transaction ends with %v, want an unknown outcome", err)
	}
	if got := in.query("orders", countItems) + second.query("billing", countItems); got != "10" {
		in.Fatalf("the tables have %s rows, want 1 and 0", got)
	}
}

func TestRecoveryAdoptionAndRestorePointNeedNoSlots(t *testing.T) {
	in, second := installDelegate(t)
	in.crashAfterMarker(second)
	clitest.Run(t, "recover", "--config", in.config, "--apply").Want(t, exit.OK)
	if second.query("billing", countItems) != "1" {
		t.Error("recover has not committed billing")
	}
	in.exec("orders", dbsetup.RestorePointGrant("gavel"))
	second.exec("billing", dbsetup.RestorePointGrant("gavel"))
	clitest.Run(t, "log", "adopt", filepath.Join(in.dir, "log")).Want(t, exit.OK)
	defer in.start().Stop(t)
	in.commit(in.insertOrder(), second.runSQL("billing", "INSERT INTO item VALUES (2)"))
	clitest.Run(t, "snapshot", "--config", in.config, "--coordinator", in.server.GRPC,
		"--restore-point", "nightly").Want(t, exit.OK, "orders")
}

func TestAsynchronousStandbyOfDelegateIsReported(t *testing.T) {
	s := newSite(t, "0")
	testdb.StartPostgres(t, testdb.WithoutSlots(pghost.Config{StandbyOf: s.srv}))
	awaitStandby := func(state string) {
		testmain.Await(t, "the standby is "+state, func() bool {
			return s.query("orders", "SELECT count(*) FROM pg_stat_replication "+
				"WHERE sync_state = '"+state+"'") == "1"
		})
	}
	awaitStandby("async")
	s.init(s.resource("orders"), "--application=app", "--delegate=orders").
		Want(t, exit.OK, pgserver.AsyncDelegateRisk)
	in := install(s, "--delegate=orders")
	defer in.start().Stop(t)
	in.doctor().Want(t, exit.OK, pgserver.AsyncDelegateRisk)
	s.exec("postgres", "ALTER SYSTEM SET synchronous_standby_names = '*'",
		"SELECT pg_reload_conf()")
	awaitStandby("sync")
	if out := in.doctor().Want(t, exit.OK).Out; strings.Contains(out, "asynchronous") {
		t.Errorf("doctor warns without a cause:\n%s", out)
	}
}
