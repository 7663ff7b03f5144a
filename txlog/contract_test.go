package txlog_test

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/internal/logtest"
	"github.com/gavel-tx/gavel/txlog/vfs"
)

// disk is a place for the log of a directory.
type disk struct {
	mem    *vfs.Mem
	rng    *rand.Rand
	broken *atomic.Bool
}

func (d *disk) Open(e txlog.Events) (logtest.Log, error) {
	broken := &atomic.Bool{}
	log, err := txlog.Open(txlog.Options{
		FS: vfs.Hooked(d.mem, func(c vfs.Call) error {
			if c.Op == vfs.OpDatasync && broken.Load() {
				return errors.New("input/output error")
			}
			return nil
		}),
		Dir: "/log", SegmentSize: 128 << 10, MaxPending: 1,
		Replay: e.Replay, Admit: e.Admit,
		OnPersisted: e.Persisted, OnFailed: e.Failed, OnSync: e.Synced,
	})
	if err != nil {
		return nil, err
	}
	d.broken = broken
	return log, nil
}

// Crash is a power cut.
func (d *disk) Crash() { d.mem = d.mem.CrashClone(d.rng) }

func (d *disk) Break() { d.broken.Store(true) }

func (d *disk) Fill(full bool) {
	d.mem.SetCapacity(0)
	if full {
		d.mem.SetCapacity(d.mem.Used())
	}
}

func TestContract(t *testing.T) {
	logtest.Run(t, func(t *testing.T, empty bool) logtest.Place {
		d := &disk{mem: vfs.NewMem(), rng: rand.New(rand.NewPCG(1, 1))}
		if empty {
			return d
		}
		err := txlog.Init(d.mem, "/log", 0xabc, txlog.InitOptions{SegmentSize: 128 << 10})
		if err != nil {
			t.Fatal(err)
		}
		return d
	})
}
