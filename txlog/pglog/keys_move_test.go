//go:build integration || soak

package pglog_test

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog/etcdclient"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// moveKiller ends a move before one of its steps at PostgreSQL. Nothing of it is carried out from
// then on, as after the death of its process.
type moveKiller struct {
	etcdlog.KV
	etcdlog.Server
	stepsLeft int
	cancel    context.CancelFunc
}

func (k *moveKiller) step() error {
	if k.stepsLeft--; k.stepsLeft >= 0 {
		return nil
	}
	k.cancel()
	return context.Canceled
}

func (k *moveKiller) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	if err := k.step(); err != nil {
		return etcdlog.Result{}, err
	}
	return k.KV.Txn(ctx, t)
}

func (k *moveKiller) KeyStore(log txn.LogID, fence etcdlog.Cond, d time.Duration) keytable.Store {
	return killedKeyStore{k.KV.(interface {
		KeyStore(txn.LogID, etcdlog.Cond, time.Duration) keytable.Store
	}).KeyStore(log, fence, d), k}
}

type killedKeyStore struct {
	keytable.Store
	killer *moveKiller
}

func (s killedKeyStore) Open(ctx context.Context, number uint64) (keytable.Reader, error) {
	if err := s.killer.step(); err != nil {
		return nil, err
	}
	return s.Store.Open(ctx, number)
}

func (s killedKeyStore) Write(ctx context.Context, number uint64, content io.Reader) error {
	return s.Store.Write(ctx, number, io.MultiReader(content, readerFunc(func() error {
		if err := s.killer.step(); err != nil {
			return err
		}
		return io.EOF
	})))
}

// keyDirectory is a log in a directory in memory.
type keyDirectory struct{ coordinator.Directory }

func newKeyDirectory(t *testing.T) *keyDirectory {
	t.Helper()
	d := coordinator.Directory{FS: vfs.NewMem(), Dir: "/log", SegmentSize: txlog.MinSegmentSize}
	if _, err := coordinator.Replace(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	return &keyDirectory{d}
}

func (d *keyDirectory) open(t *testing.T, keysInMemory int) keyOwner {
	t.Helper()
	return openKeyOwner(t, d.Directory, coordinator.Config{FS: d.FS, Dir: d.Dir,
		SegmentSize: d.SegmentSize, KeysInMemory: keysInMemory})
}

func TestKilledMoveKeepsEveryKey(t *testing.T) {
	db, dir := newEmptyKeyDB(t, shared), newKeyDirectory(t)
	c := db.dial()
	db.must(c.Setup(t.Context(), false))
	ids := dir.open(t, 4).fillKeyTables()
	// move reports whether it was killed. The power fails then, and the move is repeated.
	move := func(steps int, run func(context.Context, pglog.Site) (coordinator.Moved, error)) bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		site := c.Site()
		site.KV = &moveKiller{site.KV, site.KV.(etcdlog.Server), steps, cancel}
		_, err := run(ctx, site)
		isKilled := ctx.Err() != nil
		dir.FS = dir.FS.(*vfs.Mem).CrashClone(rand.New(rand.NewPCG(1, uint64(steps))))
		if isKilled {
			_, err = run(t.Context(), c.Site())
		}
		db.must(err)
		return isKilled
	}
	steps := 0
	for isKilled := true; isKilled; steps++ {
		isKilled = move(steps, func(ctx context.Context, s pglog.Site) (coordinator.Moved, error) {
			return coordinator.Move(ctx, dir.Directory, s, "postgres")
		})
		o := openKeyOwner(t, c.Store(), coordinator.Config{Tenure: pglog.Tenure{Store: c.Store()},
			KeysInMemory: 1000})
		o.wantKeys(ids)
		db.must(o.Close())
		isKilled = move(steps, func(ctx context.Context, s pglog.Site) (coordinator.Moved, error) {
			return coordinator.Move(ctx, s, dir.Directory, "directory")
		}) || isKilled
		o = dir.open(t, 1000)
		o.wantKeys(ids)
		db.must(o.Close())
	}
	state, _, err := coordinator.ReadStateFrom(t.Context(), dir.Directory)
	db.must(err)
	slots := db.queryInt(`SELECT count(id) FROM gavel.log_keys`)
	if steps < 6 || slots == 0 || slots != int64(len(state.Tables())) {
		t.Errorf("%d steps; %d slots are in use for %d tables", steps, slots, len(state.Tables()))
	}
}

func TestKeysMoveToEtcdAndBack(t *testing.T) {
	db := newKeyDB(t, shared)
	ids := db.takeOver(coordinator.Config{}).fillKeyTables()
	pg := db.dial().Site()
	awaitIdle(t, pg)
	etcd := etcdkv.Site{Store: etcdlog.Store{KV: etcdtest.New().Connect(etcdtest.Faults{}),
		Prefix: "/log"}}
	_, err := coordinator.Move(t.Context(), pg, etcd, "etcd")
	db.must(err)
	o := openKeyOwner(t, etcd, coordinator.Config{Tenure: etcdclient.Tenure{Store: etcd.Store}})
	o.wantKeys(ids)
	db.must(o.Close())
	_, err = coordinator.Move(t.Context(), etcd, pg, "postgres")
	db.must(err)
	o = db.takeOver(coordinator.Config{})
	o.wantKeys(o.commitKeys(ids, 8))
}

func TestLogWithDamagedKeyRowsDoesNotMove(t *testing.T) {
	db := newKeyDB(t, shared)
	db.takeOver(coordinator.Config{}).fillKeyTables()
	db.exec(`DELETE FROM gavel.log_keys_1 WHERE part = 1`)
	pg := db.dial().Site()
	awaitIdle(t, pg)
	_, err := coordinator.Move(t.Context(), pg, coordinator.Directory{FS: vfs.NewMem(), Dir: "/log",
		SegmentSize: txlog.MinSegmentSize}, "directory")
	if _, ok := errors.AsType[*keytable.DamageError](err); !ok {
		t.Errorf("move: %v", err)
	}
	if _, err := pg.Tip(t.Context()); err != nil {
		t.Errorf("the log has left its place: %v", err)
	}
}
