//go:build integration || soak

package released

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// The prefixes of the logs in etcd.
const (
	firstLog = "/first" // the records of log.txt
	laterLog = "/later" // laterRecords
	voidLog  = "/void"  // was set back
	movedLog = "/moved" // goes on elsewhere
)

// TestStoredEtcd: a coordinator takes over the logs that a release has left in etcd, and refuses
// those that the release has ended.
func TestStoredEtcd(t *testing.T) {
	stored{
		file: "etcd.txt",
		make: func(t *testing.T) (store string) {
			synctest.Test(t, func(t *testing.T) { store = hexText(makeEtcd(t)) })
			return store
		},
		tell: func(t *testing.T, store string) string {
			var b strings.Builder
			synctest.Test(t, func(t *testing.T) {
				e := etcdtest.New()
				e.Restore(fromHex(t, store), false)
				continueEtcd(t, e, &b)
			})
			return sorted(b.String())
		},
		damage: []planted{{"-- " + voidLog + "/void ", "-- /other ", "/void: opening was"}},
	}.check(t)
}

func storeIn(e *etcdtest.Etcd, prefix string) etcdlog.Store {
	return etcdlog.Store{KV: e.Connect(etcdtest.Faults{}), Prefix: prefix, Address: "node-1:7440"}
}

// writeShared is writeLog for a log in etcd or PostgreSQL. The log stays open.
func writeShared(t *testing.T, s etcdlog.Store, before, after [][]protocol.Record) *etcdlog.Log {
	must(t, s.Create(t.Context(), ours, then()))
	durable := make(chan struct{}, 1)
	log, err := s.Open(t.Context(), txlog.Events{
		Replay:    func(txlog.Entry) error { return nil },
		Persisted: func(txlog.Persisted) { durable <- struct{}{} }})
	must(t, err)
	writeRecords(t, log, before, after, func() { <-durable })
	return log
}

// makeEtcd returns the keys of an etcd in which the owner of the first log still works.
func makeEtcd(t *testing.T) map[string][]byte {
	e := etcdtest.New()
	write := func(prefix string, before, after [][]protocol.Record) *etcdlog.Log {
		return writeShared(t, storeIn(e, prefix), before, after)
	}
	before, after := laterRecords()
	must(t, write(laterLog, before, after).Close())

	void := write(voidLog, beforeSnapshot()[:1], nil)
	must(t, errors.Join(void.Disown(), void.Close()))

	must(t, write(movedLog, beforeSnapshot()[:1], nil).Close())
	_, err := storeIn(e, movedLog).SetAside(t.Context(), "/var/lib/gavel")
	must(t, errors.Join(err, storeIn(e, movedLog).Done(t.Context())))

	// A frame in etcd is never torn, so the last group is left out.
	after = afterSnapshot()
	first := write(firstLog, beforeSnapshot(), after[:len(after)-1])
	keys := e.Keys()
	must(t, first.Close())
	return keys
}

// tenure waits as a standby does, and takes the log.
type tenure struct{ store etcdlog.Store }

func (s tenure) Open(ctx context.Context, e txlog.Events) (coordinator.Log, error) {
	store, err := s.store.Await(ctx, nil)
	if err != nil {
		return nil, err
	}
	log, err := store.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	return log, nil
}

func continueEtcd(t *testing.T, e *etcdtest.Etcd, b *strings.Builder) {
	for prefix, goOn := range map[string]func(*testing.T, coordinator.Config, *strings.Builder){
		firstLog: recoverLog, laterLog: continueRecords,
	} {
		s := storeIn(e, prefix)
		tip, err := s.Tip(t.Context())
		must(t, err)
		report, err := s.Verify(t.Context(), nil)
		must(t, err)
		var one strings.Builder
		fmt.Fprintf(&one, "log %s = epoch %d of %s, snapshot at %d, end at %d, %d faults\n",
			report.ID, tip.Epoch, tip.Address, report.Snapshot, tip.LSN, len(report.Faults))
		_, err = s.Read(t.Context(), func(e txlog.Entry) error { return describeRecord(&one, e) })
		must(t, err)
		goOn(t, coordinator.Config{Tenure: tenure{s}}, &one)
		for line := range strings.Lines(one.String()) {
			b.WriteString(prefix + ": " + line)
		}
	}
	for _, prefix := range []string{voidLog, movedLog} {
		log, err := storeIn(e, prefix).Open(t.Context(), txlog.Events{
			Replay: func(txlog.Entry) error { return nil }})
		if err == nil {
			must(t, log.Close())
		}
		fmt.Fprintf(b, "%s: opening = %s\n", prefix, describeRefusal(err))
	}
}

// describeRefusal returns why a log was not opened, without the wording of the error.
func describeRefusal(err error) string {
	if away, ok := errors.AsType[*txlog.AwayError](err); ok {
		return fmt.Sprintf("refused: moved to %s, done %t", away.To, away.Done)
	}
	if _, ok := errors.AsType[*txlog.CopyError](err); ok {
		return "refused: a copy"
	}
	return fmt.Sprintf("error %v", err)
}
