package etcdlog_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

func cut(_ *place, w *etcdtest.Conn)     { w.Sever() }
func silence(_ *place, w *etcdtest.Conn) { w.Cut(true, true) }

func refusing(err error) func(*place, *etcdtest.Conn) {
	return func(_ *place, w *etcdtest.Conn) { w.Refuse(err) }
}

func running(version string) func(*place, *etcdtest.Conn) {
	return func(b *place, _ *etcdtest.Conn) { b.etcd.SetVersion(version) }
}

// TestCausesAreNamed: if a log cannot be opened, awaited or made, the error says why, and comes at
// once if waiting does not help. Nothing is changed.
func TestCausesAreNamed(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(*place, *etcdtest.Conn)
		want  error
		// wait says that etcd may still answer.
		wait bool
	}{
		"no etcd":          {cut, etcdlog.ErrUnreachable, true},
		"silence":          {silence, etcdlog.ErrUnreachable, true},
		"wrong password":   {refusing(etcdlog.ErrDenied), etcdlog.ErrDenied, false},
		"alarm":            {refusing(etcdlog.ErrDamaged), etcdlog.ErrDamaged, false},
		"old version":      {running("3.5.13"), etcdlog.ErrTooOld, false},
		"very old version": {running("2.10.20"), etcdlog.ErrTooOld, false},
		"no version":       {running("unknown"), etcdlog.ErrTooOld, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := createLog(t)
				before := b.etcd.Keys()
				s := b.store()
				c.spoil(b, b.wires[len(b.wires)-1])
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, openErr := s.Open(ctx, txlog.Events{})
				_, awaitErr := s.Await(ctx, nil)
				s.Prefix = "/gavel/other"
				for what, err := range map[string]error{
					"open": openErr, "await": awaitErr, "create": s.Create(ctx, 1, time.Now()),
				} {
					if !errors.Is(err, c.want) {
						t.Errorf("%s: %v, not %v", what, err, c.want)
					}
				}
				if waited := ctx.Err() != nil; waited != c.wait {
					t.Errorf("waited to the end: %v", waited)
				}
				if !maps.EqualFunc(b.etcd.Keys(), before, slices.Equal) {
					t.Errorf("etcd has %q, and had %q", b.etcd.Keys(), before)
				}
			})
		})
	}
}

// TestSupportedVersions are old and new ones.
func TestSupportedVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		for _, version := range []string{"3.5.14", "3.6.0-rc.1", "3.10.2", "4.0.0"} {
			b.etcd.SetVersion(version)
			if _, err := b.store().Await(t.Context(), nil); err != nil {
				t.Errorf("etcd %s: %v", version, err)
			}
		}
	})
}

// TestQuotaKeepsTheOwner: a process that cannot write does not depose one that works.
func TestQuotaKeepsTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		b.open()
		before := b.etcd.Keys()
		b.Fill(true)
		_, err := b.store().Open(t.Context(), txlog.Events{})
		if !errors.Is(err, txlog.ErrNoSpace) || !errors.Is(err, etcdlog.ErrFull) {
			t.Errorf("open without space: %v", err)
		}
		if !maps.EqualFunc(b.etcd.Keys(), before, slices.Equal) {
			t.Errorf("etcd has %q, and had %q", b.etcd.Keys(), before)
		}
	})
}

// TestRightsMayComeBack: an open log waits for them. What it was given is not lost.
func TestRightsMayComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		log := b.open()
		w := b.wires[len(b.wires)-1]
		for _, refusal := range []error{etcdlog.ErrDenied, etcdlog.ErrDamaged} {
			w.Refuse(refusal)
			b.put(log, refusal.Error())
			if err := b.said(); err != nil || log.Reachable() {
				t.Errorf("%v: reachable %v, failed with %v", refusal, log.Reachable(), err)
			}
			w.Refuse(nil)
			b.put(log, "again")
		}
		if texts, _, err := b.read(); err != nil || len(texts) != 4 || !log.Reachable() {
			t.Errorf("read %q, reachable %v, %v", texts, log.Reachable(), err)
		}
	})
}

// TestLogsDoNotMix: no log is made where its keys could be taken for those of another one, or where
// the rest of one is.
func TestLogsDoNotMix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		b.put(b.open(), "one")
		before := b.etcd.Keys()
		create := func(prefix string) error {
			s := b.store()
			s.Prefix = prefix
			return s.Create(t.Context(), 1, time.Now())
		}
		for _, prefix := range []string{"/gavel", "/gavel/bank", "/gavel/bank/f", "/gavel/bank/a"} {
			if err := create(prefix); !errors.Is(err, txlog.ErrExists) {
				t.Errorf("create a log at %s: %v", prefix, err)
			}
		}
		if !maps.EqualFunc(b.etcd.Keys(), before, slices.Equal) {
			t.Errorf("etcd has %q, and had %q", b.etcd.Keys(), before)
		}
		for _, prefix := range []string{"/gavel/ban", "/gavel/bank2"} {
			if err := create(prefix); err != nil {
				t.Errorf("create a log at %s: %v", prefix, err)
			}
		}
		rest := maps.Clone(before)
		delete(rest, "/gavel/bank/id")
		delete(rest, "/gavel/bank/owner")
		b.etcd.Restore(rest, false)
		if err := create("/gavel/bank"); !errors.Is(err, txlog.ErrExists) {
			t.Errorf("create a log over the frames of an old one: %v", err)
		}
	})
}
