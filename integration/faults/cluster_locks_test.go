//go:build integration || soak

package faults_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/integration/model/locks"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// lockRounds is how many faults strike while sessions want locks.
const lockRounds = 8

// TestLocks: sessions take, renew and release two locks while coordinators are killed, frozen and
// cut off. Every answer must be true, and no lock may have two holders at once.
func TestLocks(t *testing.T) {
	s, seed := startCluster(t), testmain.Seed()
	l := &lockSessions{began: time.Now()}
	for _, p := range s.Coordinators {
		conn, err := grpc.NewClient(p.GRPC, transport.DialOptions(insecure.NewCredentials())...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		l.nodes = append(l.nodes, gavelv1.NewLockServiceClient(conn))
	}
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	for i := range 6 {
		own := rand.New(rand.NewPCG(seed, uint64(i+1)))
		all.Go(func() { l.run(ctx, own, fmt.Sprintf("%d of %016x", i, seed)) })
	}
	for _, f := range drawEvenly(s.random, clusterFaults, lockRounds) {
		s.runClusterFault(f)
		s.awaitOwner()
	}
	stop()
	all.Wait()
	calls := l.history.Calls()
	count := map[locks.Answer]int{}
	for _, c := range calls {
		count[c.Answer]++
	}
	t.Logf("%d calls: %d yes, %d held, %d lost, %d open", len(calls), count[locks.Yes],
		count[locks.Held], count[locks.Lost], count[locks.Open])
	if count[locks.Yes] == 0 {
		t.Error("no session had a lock")
	}
	if why := locks.Judge(calls, false); why != "" {
		t.Error(why)
	}
}

// lockSessions are sessions that want locks, and what they were answered.
type lockSessions struct {
	nodes   []gavelv1.LockServiceClient
	began   time.Time
	history locks.History
}

// run takes one lock after the other, each as a new session.
func (l *lockSessions) run(ctx context.Context, random *rand.Rand, name string) {
	for n := 0; ctx.Err() == nil; n++ {
		c := locks.Call{Name: fmt.Sprint("lock ", random.IntN(2)),
			Session: fmt.Sprintf("%s, %d", name, n)}
		if c = l.callAny(ctx, c); c.Answer != locks.Yes {
			continue
		}
		c.Asked = c.Token
		for range random.IntN(4) {
			c.Act = locks.Renew
			if c = l.callAny(ctx, c); c.Answer != locks.Yes {
				break
			}
		}
		if c.Act = locks.Release; random.IntN(5) != 0 {
			l.callAny(ctx, c)
		}
	}
}

// callAny makes a call at one coordinator after the other until one has an answer.
func (l *lockSessions) callAny(ctx context.Context, c locks.Call) locks.Call {
	for i := 0; ctx.Err() == nil; i++ {
		one := l.call(ctx, l.nodes[i%len(l.nodes)], c)
		if one.Answer != locks.Open || !pause.For(ctx, 10*time.Millisecond) {
			return one
		}
	}
	return locks.Call{}
}

// call is one attempt. A refusal that is not about the lock has changed nothing, and is no call.
func (l *lockSessions) call(
	ctx context.Context, at gavelv1.LockServiceClient, c locks.Call,
) locks.Call {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	c.Begun, c.Token, c.Answer = time.Since(l.began), 0, locks.Open
	var server peer.Peer
	held, err := sendLockCall(ctx, at, c, grpc.Peer(&server))
	c.Ended = time.Since(l.began)
	switch reason := txn.ReasonOf(wire.TransactionError(err)); {
	case err == nil:
		// The answer has been on its way for a part of that time.
		c.Answer, c.Token = locks.Yes, held.GetToken()
		c.Until = c.Begun + held.GetLeft().AsDuration()
	case reason == txn.ReasonLockHeld:
		c.Answer = locks.Held
	case reason == txn.ReasonLockLost:
		c.Answer = locks.Lost
	case reason != "", server.Addr == nil:
		return c // Or it was not sent.
	default:
		c.Ended = locks.Never
	}
	l.history.Add(c)
	return c
}

func sendLockCall(
	ctx context.Context, at gavelv1.LockServiceClient, c locks.Call, opt grpc.CallOption,
) (*gavelv1.Lock, error) {
	ttl := durationpb.New(txn.MinLockTTL)
	switch c.Act {
	case locks.Acquire:
		a, err := at.AcquireLock(ctx, &gavelv1.AcquireLockRequest{Name: c.Name, Session: c.Session,
			Ttl: ttl, Wait: durationpb.New(time.Second)}, opt)
		return a.GetLock(), err
	case locks.Renew:
		a, err := at.RenewLock(ctx, &gavelv1.RenewLockRequest{Name: c.Name, Session: c.Session,
			Token: c.Asked, Ttl: ttl}, opt)
		return a.GetLock(), err
	}
	_, err := at.ReleaseLock(ctx, &gavelv1.ReleaseLockRequest{Name: c.Name, Session: c.Session,
		Token: c.Asked}, opt)
	return nil, err
}
