package etcdlog_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// server is a connection as an etcdlog.Server. Its transactions wait while stalled is open.
type server struct {
	*etcdtest.Conn
	stalled chan struct{}
}

func (*server) Name() string { return "the server" }

func (*server) Check(context.Context) error { return nil }

func (s *server) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	if strings.Contains(t.Then[0].Key, "/f/") {
		<-s.stalled
	}
	return s.Conn.Txn(ctx, t)
}

func (p *place) serverStore() (etcdlog.Store, *server) {
	s := p.store()
	kv := &server{Conn: s.KV.(*etcdtest.Conn), stalled: make(chan struct{})}
	s.KV = kv
	return s, kv
}

func TestServerWhoseCommitsWaitIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, kv := createLog(t).serverStore()
		log, err := s.Open(t.Context(), txlog.Events{})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		if _, err := log.Append(nil, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if log.Reachable() {
			t.Error("a renewed lease makes the log reachable")
		}
		close(kv.stalled)
		time.Sleep(time.Second)
		if !log.Reachable() {
			t.Error("the log stays unreachable")
		}
	})
}

// TestOwnerKeepsLogOverOutageOfServer: the lease has run out, and the standby is back first.
func TestOwnerKeepsLogOverOutageOfServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		s, owner := b.serverStore()
		log, err := s.Open(t.Context(), txlog.Events{})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		s, standby := b.serverStore()
		came := make(chan error, 1)
		go func() {
			_, err := s.Await(t.Context(), nil)
			came <- err
		}()
		for _, step := range []struct {
			after time.Duration
			do    func()
		}{
			{time.Second, owner.Sever}, {0, standby.Sever},
			{time.Minute, standby.Mend}, {time.Second, owner.Mend}, {time.Minute, owner.Sever},
		} {
			if time.Sleep(step.after); len(came) > 0 {
				t.Fatalf("the standby deposes an owner that works: %v", <-came)
			}
			step.do()
		}
		died := time.Now()
		if err := <-came; err != nil || time.Since(died) > etcdlog.LeaseTime+time.Second/10 {
			t.Errorf("the standby comes %v after the owner's end: %v", time.Since(died), err)
		}
	})
}

// stoppedServer fails every frame and every renewal while isStopped is set.
type stoppedServer struct {
	*server
	isStopped atomic.Bool
}

func (s *stoppedServer) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	if s.isStopped.Load() {
		return etcdlog.Result{}, io.ErrUnexpectedEOF
	}
	return s.Conn.Txn(ctx, t)
}

func (s *stoppedServer) Renew(ctx context.Context, lease int64) error {
	if s.isStopped.Load() {
		return etcdlog.ErrOtherCluster
	}
	return s.Conn.Renew(ctx, lease)
}

// The renewal of the lease fails the log while the writer waits to retry a frame.
func TestFailedLogDoesNotRetryItsFrame(t *testing.T) {
	checkNoLateWrite(t, func(t *testing.T, log *etcdlog.Log, records []txlog.Record) {
		if _, err := log.Append(records, true); err != nil {
			t.Error(err)
		}
	})
}

func TestFailedLogDoesNotRetryItsSnapshot(t *testing.T) {
	checkNoLateWrite(t, func(t *testing.T, log *etcdlog.Log, records []txlog.Record) {
		err := log.Snapshot(log.LSN(), slices.Values(records))
		if !errors.Is(err, etcdlog.ErrOtherCluster) {
			t.Errorf("Snapshot returned %v, want the failure of the log", err)
		}
	})
}

// checkNoLateWrite starts a write at a stopped server, which returns after the log has failed.
func checkNoLateWrite(t *testing.T, write func(*testing.T, *etcdlog.Log, []txlog.Record)) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		s, conn := b.serverStore()
		kv := &stoppedServer{server: conn}
		s.KV = kv
		failed := make(chan error, 1)
		log, err := s.Open(t.Context(), txlog.Events{Failed: func(err error) { failed <- err }})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		kv.isStopped.Store(true)
		go write(t, log, []txlog.Record{{Type: 1, Data: []byte("late")}})
		if err := <-failed; !errors.Is(err, etcdlog.ErrOtherCluster) {
			t.Fatal(err)
		}
		kv.isStopped.Store(false)
		time.Sleep(time.Minute)
		if texts, _, err := b.read(); err != nil || len(texts) > 0 {
			t.Errorf("the failed log has written %q, %v", texts, err)
		}
	})
}
