//go:build integration || soak

package pglog_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const movedID = txn.LogID(0xabc)

// killer ends a command at one of its steps. Each transaction is two: before and after its commit.
// A nil killer ends none.
type killer struct {
	left int
	kill context.CancelFunc
}

func (k *killer) isDead() bool {
	if k.left--; k.left < 0 {
		k.kill()
	}
	return k.left < 0
}

func (k *killer) tap(s etcdlog.Store) etcdlog.Store {
	if k == nil {
		return s
	}
	return tap(s, func(ctx context.Context, kv etcdlog.KV, t etcdlog.Txn) (etcdlog.Result, error) {
		if !k.isDead() {
			if res, err := kv.Txn(ctx, t); !k.isDead() {
				return res, err
			}
		}
		return etcdlog.Result{}, context.Canceled
	})
}

// eachKill calls try with a killer for each step and the name of a new log, until a command
// outlives its killer.
func eachKill(t *testing.T, try func(context.Context, *testing.T, string, *killer)) {
	for step := 0; !t.Failed(); step++ {
		ctx, kill := context.WithCancel(t.Context())
		k, name := &killer{left: step, kill: kill}, fmt.Sprint("log", step)
		t.Run(fmt.Sprint("step ", step), func(t *testing.T) { try(ctx, t, name, k) })
		if kill(); k.left >= 0 {
			if step < 8 {
				t.Errorf("only %d steps", step)
			}
			return
		}
	}
}

// place returns its site for one command.
type place func(*killer) coordinator.Site

func newDirectory() place {
	dir := coordinator.Directory{FS: vfs.NewMem(), Dir: "/log", SegmentSize: txlog.MinSegmentSize}
	return func(*killer) coordinator.Site { return dir }
}

func placeOf(c *pglog.Client) place {
	return func(k *killer) coordinator.Site {
		site := c.Site()
		site.Store = k.tap(site.Store)
		return site
	}
}

// fill gives a place a log with a decision, and returns the records of its state. A shared log gets
// a frame besides its snapshot.
func fill(t *testing.T, at place) []protocol.Record {
	t.Helper()
	var records []txlog.Record
	for _, r := range []protocol.Record{
		protocol.OpenRecord{Epoch: 1, Host: "h", Version: "v"},
		protocol.RangeRecord{Low: 1, High: 1000},
		protocol.ResourceRecord{RM: 1, Name: "bank", Kind: "kv",
			Identity: txn.Identity{System: 7, Database: 8}},
		protocol.CommitRecord{ID: txn.NewID(movedID, 3), Plan: txn.PlanClassic, Label: "transfer",
			Key:      protocol.Key{Hash: [16]byte{1}, Body: [16]byte{2}},
			Branches: []protocol.CommitBranch{{RM: 1, Branch: 1}}},
	} {
		records = append(records, record.Encode(nil, r))
	}
	site, first := at(nil), len(records)
	opener, isShared := site.(interface {
		Open(context.Context, txlog.Events) (*etcdlog.Log, error)
	})
	if isShared {
		first--
	}
	noError(t, site.Build(t.Context(), movedID,
		txlog.InitOptions{LSN: 1 << 20, Epoch: 1, Snapshot: slices.Values(records[:first])}))
	if isShared {
		log, err := opener.Open(t.Context(), txlog.Events{})
		noError(t, err)
		_, err = log.Append(records[first:], true)
		noError(t, errors.Join(err, log.Close()))
		awaitIdle(t, site)
	}
	state, _ := readState(t, site)
	return state
}

// readState returns no records if there is no log. It leaves out the first, which has the epoch.
func readState(t *testing.T, at coordinator.Reader) ([]protocol.Record, txlog.Info) {
	t.Helper()
	state, info, err := coordinator.ReadStateFrom(t.Context(), at)
	if errors.Is(err, txlog.ErrNotALog) {
		return nil, info
	}
	noError(t, err)
	return slices.Collect(state.Records())[1:], info
}

// checkMove kills a move, and repeats it: never do two places have the log, and in the end the new
// one has all of it.
func checkMove(ctx context.Context, t *testing.T, from, to place, k *killer) {
	had := fill(t, from)
	_, was := readState(t, from(nil))
	if _, err := coordinator.Move(ctx, from(k), to(k), "there"); err != nil && ctx.Err() == nil {
		t.Fatal(err)
	}
	old, _ := readState(t, from(nil))
	if now, _ := readState(t, to(nil)); old != nil && now != nil {
		t.Fatal("two places have the log")
	}
	_, err := coordinator.Move(t.Context(), from(nil), to(nil), "there")
	noError(t, err)
	old, _ = readState(t, from(nil))
	now, info := readState(t, to(nil))
	if old != nil || !reflect.DeepEqual(now, had) || info.Copy || info.ID != movedID ||
		info.Epoch < was.Epoch || info.Tail < was.Tail {
		t.Errorf("%+v has %+v; it was %+v with %+v, and left %+v", info, now, was, had, old)
	}
}

// setUp returns the client of a place without a log.
func setUp(t *testing.T, n *node, name string) *pglog.Client {
	t.Helper()
	c := dial(t, pglog.Config{DSN: dsnOf(n), Name: name})
	noError(t, c.Setup(t.Context(), false))
	return c
}

func TestMoveMayBeInterrupted(t *testing.T) {
	t.Parallel()
	member := testdb.Etcd(t, etcdhost.Config{}).Members[0]
	etcd, err := etcdkv.Dial(clientv3.Config{Endpoints: []string{"http://" + member.Address},
		Logger: zap.NewNop()}, nil)
	noError(t, err)
	defer etcd.Client.Close()
	// The steps wait for leases to expire, so the directions run at once, whatever -parallel is.
	var directions sync.WaitGroup
	defer directions.Wait()
	for _, way := range []string{"from-directory", "to-directory", "from-etcd", "to-etcd"} {
		n := newDatabase(t, strings.ReplaceAll(way, "-", "_"))
		move := func(t *testing.T) {
			eachKill(t, func(ctx context.Context, t *testing.T, name string, k *killer) {
				from, to := newDirectory(), placeOf(setUp(t, n, way+name))
				if strings.HasSuffix(way, "etcd") {
					from = func(k *killer) coordinator.Site {
						s := etcdlog.Store{KV: etcd, Prefix: "/" + way + name}
						return etcdkv.Site{Store: k.tap(s)}
					}
				}
				if strings.HasPrefix(way, "to") {
					from, to = to, from
				}
				checkMove(ctx, t, from, to, k)
			})
		}
		directions.Go(func() { t.Run(way, move) })
	}
}

// TestAdoptionMayBeInterrupted kills the adoption of a log that has stopped, and repeats it.
func TestAdoptionMayBeInterrupted(t *testing.T) {
	n := newDatabase(t, "adoptions")
	eachKill(t, func(ctx context.Context, t *testing.T, name string, k *killer) {
		c := setUp(t, n, name)
		had := fill(t, placeOf(c))
		pretendFailover(n, name)
		_, err := coordinator.Move(t.Context(), c.Site(), newDirectory()(nil), "there")
		wantStopped(t, err, "timeline")
		a, err := coordinator.AdoptIn(ctx, placeOf(c)(k))
		if _, info := readState(t, c.Site()); info.ID == movedID && !info.Copy {
			t.Fatal("an interrupted adoption lets the old log go on")
		} else if err != nil && (info.ID == 0 || info.ID == movedID) {
			a, err = coordinator.AdoptIn(t.Context(), c.Site())
		} else if err != nil { // It was killed after its last commit.
			a = coordinator.Adopted{Old: movedID, New: info.ID, Decisions: 1,
				Aside: fmt.Sprintf("%s/adopted-%015x", name, uint64(movedID))}
			err = nil
		}
		noError(t, err)
		state, info, err := coordinator.ReadStateFrom(t.Context(), c.Site())
		noError(t, err)
		old, _ := readState(t, dial(t, pglog.Config{DSN: dsnOf(n), Name: a.Aside}).Store())
		if info.Copy || info.ID != a.New || a.Old != movedID || len(state.OpenDecisions()) != 1 ||
			!reflect.DeepEqual(old, had) {
			t.Errorf("%+v: the log is %+v, and the old one has %+v", a, info, old)
		}
	})
}
