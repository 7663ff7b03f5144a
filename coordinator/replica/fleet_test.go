//go:build integration || soak

package replica

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// TestReplicaOfACopyIgnoresTheOriginalOwner: the copied lease stays valid until the test ends it.
func TestReplicaOfACopyIgnoresTheOriginalOwner(t *testing.T) {
	production := testdb.StartPostgres(t, pghost.Config{Name: "production"})
	log := pglog.Config{DSN: production.DSN("postgres")}
	_, err := dialLog(t, log).Init(t.Context(), false)
	must(t, err)
	_, err = openWithoutResources(t, log, "")
	must(t, err)
	staging := testdb.CopyPostgres(t, production)
	testdb.Exec(t, staging, "postgres", `UPDATE gavel.log_lease SET expires = now() + '1h'`)

	cfg := newConfig(t, pglog.Config{DSN: staging.DSN("postgres")})
	cfg.NoWitness = true
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if r, err := Open(ctx, cfg); err == nil {
		must(t, r.Close())
		t.Fatal("the replica uses production's coordinator")
	} else if !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	testdb.Exec(t, staging, "postgres", `UPDATE gavel.log_lease SET expires = now()`)
	if r, err := openWithoutResources(t, cfg.Log, ""); err != nil || !r.IsOwner() {
		t.Errorf("the replica does not own the copy: %v", err)
	}
}

func TestUnreachableReplicaWarnsAndForwards(t *testing.T) {
	b := newBank(t)
	ownerAddress := testmain.ReservedAddr(t)
	startReplica(b, func(c *Config) { c.Listen = ownerAddress })
	for _, address := range []string{testmain.RefusingAddr(t), ownerAddress} {
		var output testmain.Buffer
		n := startReplica(b, func(c *Config) {
			c.Advertise, c.Coordinator.Logger = address, slog.New(slog.NewTextHandler(&output, nil))
		})
		testmain.Await(t, "the replica warns", func() bool {
			return strings.Contains(output.String(), "cannot reach this replica")
		})
		must(t, n.client.InTx(t.Context(), b.Transfer))
	}
	wantTransfers(b, 2)
}

func TestUnreachableOwnerYields(t *testing.T) {
	b := newBank(t)
	unreachable := startReplica(b, func(c *Config) { c.Advertise = testmain.RefusingAddr(t) })
	other := startReplica(b)
	must(t, other.client.InTx(t.Context(), b.Transfer))
	must(t, unreachable.client.InTx(t.Context(), b.Transfer))
	wantTransfers(b, 2)

	// An unreachable replica is better than none.
	must(t, other.Close())
	testmain.Await(t, "the last replica takes the log", unreachable.IsOwner)
}

func withoutBankB(c *Config) { c.Coordinator.Resources = c.Coordinator.Resources[:1] }

// TestDeployAddsAResource: the old replica's running transaction survives the handover.
func TestDeployAddsAResource(t *testing.T) {
	b := newBank(t)
	var output testmain.Buffer
	old := startReplica(b, withoutBankB, func(c *Config) {
		c.Drain, c.Coordinator.Logger = time.Minute, slog.New(slog.NewTextHandler(&output, nil))
	})
	begun, result := make(chan struct{}), make(chan error, 1)
	go func() {
		result <- old.client.InTx(t.Context(), func(ctx context.Context) error {
			err := b.Debit(ctx)
			_, idErr := client.IDFrom(ctx)
			close(begun)
			testmain.Poll(testmain.Timeout, func() bool {
				return strings.Contains(output.String(), "handing the log") || ctx.Err() != nil
			})
			return errors.Join(err, idErr)
		}, client.Plan(txn.PlanClassic))
	}()
	<-begun
	updated := startReplica(b)
	must(t, updated.client.InTx(t.Context(), func(ctx context.Context) error {
		_, err := b.A.Exec(ctx, `INSERT INTO acct VALUES ('carol', 0)`)
		return errors.Join(err, b.Credit(ctx))
	}))
	must(t, <-result)
	must(t, updated.client.InTx(t.Context(), b.Transfer))
	must(t, old.client.InTx(t.Context(), b.Transfer))
	wantTransfers(b, 3)
}

// TestBranchAtANewResourceIsFinished: an old replica wins the election after a decision.
func TestBranchAtANewResourceIsFinished(t *testing.T) {
	b := newBank(t)
	owner, updated := startReplica(b), startForwarder(b)
	must(t, owner.client.InTx(t.Context(), b.Transfer))
	owner.toB.Silence(proxy.ToTarget)
	must(t, owner.client.InTx(t.Context(), b.Transfer, client.Ack(txn.AckDecided),
		client.Plan(txn.PlanClassic)))
	old := startReplica(b, withoutBankB)
	owner.toLog.Silence(proxy.ToTarget)
	testmain.Await(t, "the old replica takes over", old.IsOwner)
	updated.resume()
	wantTransfers(b, 2)
}

// TestIdleFleetTakesFewConnections also counts bank_b, which is at the log's server.
func TestIdleFleetTakesFewConnections(t *testing.T) {
	b := newBank(t)
	var fleet []*testNode
	for range 30 {
		fleet = append(fleet, startReplica(b))
	}
	testmain.Await(t, "30 replicas have at most 50 connections", func() bool {
		return banktest.Scan[int](t, banktest.B, `SELECT count(*) FROM pg_stat_activity
			WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`) <= 50
	})
	// The owner and both candidates fail together.
	for _, n := range []*testNode{fleet[0], fleet[28], fleet[29]} {
		n.toLog.Silence(proxy.ToTarget)
	}
	testmain.Await(t, "a follower takes over", func() bool {
		return slices.ContainsFunc(fleet[1:28], (*testNode).IsOwner)
	})
	for _, n := range fleet {
		n.resume()
	}
}

func TestCandidatesAreReachableAndHaveTheMostResources(t *testing.T) {
	r := newRoster(nil)
	for i, resources := range []int{3, 3, 3, 4, 2} {
		e := &rosterEntry{peer: peer{Started: time.Unix(int64(i), 0),
			Resources: make([]string, resources)}}
		e.isUnreachable.Store(resources == 4)
		r.add(e)
	}
	if got := r.chooseCandidates(); !slices.Equal(got, []*rosterEntry{r.entries[2], r.entries[1]}) {
		t.Errorf("got %v of %v", got, r.entries)
	}
}

func TestLoopbackInterfaceIsAdvertisedLast(t *testing.T) {
	interfaces := []net.Interface{{Name: "10.0.0.1", Flags: net.FlagUp | net.FlagLoopback},
		{Name: "fe80::1", Flags: net.FlagUp}, {Name: "fd00::1", Flags: net.FlagUp}}
	for n, want := range map[int]string{2: "10.0.0.1", 3: "fd00::1"} {
		ips, err := listNetworkIPs(interfaces[:n], func(i *net.Interface) ([]net.Addr, error) {
			return []net.Addr{&net.IPNet{IP: net.ParseIP(i.Name)}}, nil
		})
		if got := chooseIP(ips).String(); got != want || err != nil {
			t.Errorf("%d interfaces: got %s and %v, want %s", n, got, err, want)
		}
	}
}
