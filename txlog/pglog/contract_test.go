//go:build integration || soak

package pglog_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/kvtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/internal/logtest"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func TestKVContract(t *testing.T) {
	cfg := pglog.Config{DSN: dsnOf(newDatabase(t, "kv_contract"))}
	kv, other := initLog(t, cfg, false).Store().KV, dial(t, cfg).Store().KV
	for _, c := range kvtest.Cases() {
		t.Run(c.Name, func(t *testing.T) { c.Test(t, kv, other) })
	}
}

// livePlace is one for logtest: each opening is a process with its own client.
type livePlace struct {
	t       *testing.T
	cfg     pglog.Config
	crashes []func()
}

func (p *livePlace) Open(e txlog.Events) (logtest.Log, error) {
	c, isDead := dial(p.t, p.cfg), new(atomic.Bool)
	p.crashes = append(p.crashes, func() {
		isDead.Store(true)
		_ = c.Close()
	})
	s := tap(c.Store(),
		func(ctx context.Context, kv etcdlog.KV, t etcdlog.Txn) (etcdlog.Result, error) {
			if isDead.Load() {
				return etcdlog.Result{}, etcdlog.ErrOtherCluster // which a log does not repeat
			}
			return kv.Txn(ctx, t)
		})
	s.KV = revokedKV{s.KV, s.KV.(etcdlog.Server)}
	log, err := s.Open(p.t.Context(), e)
	if err != nil {
		return nil, err
	}
	return log, nil
}

// revokedKV spares a crashed log the second for which its Close tries to revoke the lease.
type revokedKV struct {
	etcdlog.KV
	etcdlog.Server
}

func (revokedKV) Revoke(context.Context, int64) error { return nil }

func (p *livePlace) Crash() {
	for _, crash := range p.crashes {
		crash()
	}
	p.crashes = nil
}

// Break lets another process take the log over.
func (p *livePlace) Break() {
	log, err := p.Open(txlog.Events{})
	noError(p.t, err)
	p.t.Cleanup(func() { _ = log.Close() })
}

func (p *livePlace) Fill(bool) { p.t.Fatal("PostgreSQL has no quota") }

func TestLogContract(t *testing.T) {
	dsn, logs := dsnOf(newDatabase(t, "log_contract")), 0
	logtest.RunLive(t, func(t *testing.T, empty bool) logtest.Place {
		logs++
		p := &livePlace{t: t, cfg: pglog.Config{DSN: dsn, Name: fmt.Sprint("log", logs)}}
		if !empty {
			initLog(t, p.cfg, false)
		}
		return p
	})
}
