//go:build integration || soak

package system

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const logDir = "/log"

// volume is the disk of a log, in memory.
type volume struct {
	*vfs.Mem
	log txn.LogID
}

// awaitNoCoordinator waits for the end of earlier sessions, such as those of init's trial commit.
// They would count as the work of another log.
func awaitNoCoordinator(t *testing.T, r *rig.Rig) {
	t.Helper()
	for _, d := range r.Databases {
		testmain.Await(t, "the sessions of coordinators have ended", func() bool {
			return countSessions(t, d, "gavel/%") == 0
		})
	}
}

// newVolume creates another log for the databases. No coordinator may be running.
func newVolume(t *testing.T, r *rig.Rig) volume {
	t.Helper()
	awaitNoCoordinator(t, r)
	id, err := txn.NewLogID()
	must(t, err)
	v := volume{vfs.NewMem(), id}
	must(t, txlog.Init(v.Mem, logDir, id, txlog.InitOptions{SegmentSize: testdb.SegmentSize}))
	return v
}

// snapshot copies the volume block by block.
func (v volume) snapshot() volume { return volume{v.KillClone(), v.log} }

// mount makes a coordinator use the volume instead of the installation's log.
func (v volume) mount(cfg *coordinator.Config) {
	cfg.Dir, cfg.FS = logDir, v.Mem
	for i := range cfg.Resources {
		cfg.Resources[i].AcceptForeign = true
	}
}

type configEdit = func(*coordinator.Config)

// node is an application with an embedded coordinator.
type node struct {
	*rig.Embedded
	rig *rig.Rig
	app *client.Client
}

// startNode returns when the coordinator has listed its resources.
func startNode(t *testing.T, r *rig.Rig, edits ...configEdit) *node {
	t.Helper()
	n := openNode(t, r, edits...)
	n.awaitResources(t, "the resources are listed",
		func(r coordinator.ResourceStatus) bool { return r.Up })
	return n
}

func openNode(t *testing.T, r *rig.Rig, edits ...configEdit) *node {
	t.Helper()
	sweepOften := func(cfg *coordinator.Config) {
		cfg.SweepEvery, cfg.Grace = 50*time.Millisecond, 50*time.Millisecond
	}
	e, err := r.OpenEmbedded(t.Context(), append([]configEdit{sweepOften}, edits...)...)
	must(t, err)
	n := &node{e, r,
		client.New(e.Coordinator, client.AskFor(time.Minute), client.Timeout(time.Minute))}
	t.Cleanup(func() {
		if n.kill(); t.Failed() {
			t.Log(n.Output.String())
		}
	})
	return n
}

// kill ends the coordinator and its sessions at once.
func (n *node) kill() {
	_ = n.Close() // A deposed coordinator returns why it has stopped.
}

// awaitResources waits until a condition holds for each resource.
func (n *node) awaitResources(
	t *testing.T, what string, holds func(coordinator.ResourceStatus) bool,
) {
	t.Helper()
	testmain.Await(t, what, func() bool {
		all, err := n.Resources(t.Context())
		must(t, err)
		return len(slices.DeleteFunc(all, holds)) == 0
	})
}

func (n *node) transfer(ctx context.Context, opts ...client.Option) error {
	return n.rig.Transfer(ctx, n.app, opts...)
}

// checkTotal reads the first two databases at one moment, and returns the error of the read. A
// wrong sum fails the test.
func (n *node) checkTotal(t *testing.T, opts ...client.ReadOption) error {
	a, b := n.rig.Databases[0].Tx, n.rig.Databases[1].Tx
	return n.app.ReadTx(t.Context(), func(ctx context.Context) error {
		var x, y int
		if err := a.QueryRow(ctx, rig.SumSQL).Scan(&x); err != nil {
			return err
		}
		if err := b.QueryRow(ctx, rig.SumSQL).Scan(&y); err != nil {
			return err
		}
		if x+y != 2*openingSum {
			t.Errorf("a wrong sum: %d and %d", x, y)
		}
		return nil
	}, append(opts, a, b)...)
}

// prepareByHand begins a transfer, and prepares its branch at b.
func (n *node) prepareByHand(t *testing.T, a, b *rig.Database) txn.Begun {
	t.Helper()
	begun, err := n.Begin(t.Context(), txn.BeginRequest{Resources: []string{a.Name, b.Name}})
	must(t, err)
	prepareBranch(t, b.AppURL(), rig.OwnerRole, begun.Branches[1].Name, creditOneSQL)
	return begun
}

func newAdapter(t *testing.T, name, url string) *postgres.Resource {
	t.Helper()
	adapter, err := postgres.New(postgres.Config{Name: name, DSN: url})
	must(t, err)
	closeOnCleanup(t, adapter)
	return adapter
}

// withManager replaces the adapter of a resource.
func withManager(name string, manager participant.Resource) configEdit {
	return func(cfg *coordinator.Config) {
		hasName := func(r coordinator.Resource) bool { return r.Name == name }
		cfg.Resources[slices.IndexFunc(cfg.Resources, hasName)].Manager = manager
	}
}

// serveSidecar serves a bank, and returns an edit by which a coordinator uses it.
func serveSidecar(t *testing.T, b *rig.Database, opts ...grpc.ServerOption) configEdit {
	r, err := postgres.New(postgres.Config{Name: b.Name, DSN: b.ResourceURL()})
	must(t, err)
	s, err := remote.NewServer(remote.Config{Name: b.Name, Resource: r, ReleaseAfter: time.Second,
		FenceFile: filepath.Join(t.TempDir(), "fences")})
	must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	g := grpc.NewServer(append(opts, grpc.WaitForHandlers(true))...)
	s.Register(g)
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(listener) })
	t.Cleanup(func() {
		g.Stop()
		serving.Wait()
		must(t, errors.Join(s.Close(), r.Close()))
	})
	return func(cfg *coordinator.Config) {
		c, err := remote.Dial(listener.Addr().String(), remote.WithResource(b.Name))
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		withManager(b.Name, c)(cfg)
	}
}

// openTestCoordinator opens the coordinator of package gaveltest on a new log. The owner role may
// be empty.
func openTestCoordinator(
	t *testing.T, r *rig.Rig, owner string, more ...gaveltest.Resource,
) *gaveltest.Gavel {
	t.Helper()
	awaitNoCoordinator(t, r)
	for _, d := range r.Databases {
		adapter, err := postgres.Open(t.Context(),
			postgres.Config{Name: d.Name, DSN: d.URL(rig.CoordinatorRole), OwnerRole: owner})
		must(t, err)
		closeOnCleanup(t, adapter)
		more = append(more, gaveltest.Of(d.Name, adapter))
	}
	return gaveltest.New(t, more...)
}
