package remote

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/base/pause"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

const (
	// keepAliveWait is how long the coordinator holds a call.
	keepAliveWait = time.Second
	// keepAlivePause follows a failed call.
	keepAlivePause = 250 * time.Millisecond
)

// KeepAlive shows the coordinator that this process lives, until release is called once. It does
// not block. client.InTx calls it for each transaction.
//
// Pass id as txn.BeginRequest.Client. The coordinator may then roll the transaction back two
// seconds after this process has died or has closed the Client. The id is empty if the coordinator
// runs in this process.
func (c *Client) KeepAlive() (id string, release func()) {
	if c.dispatcher.isInProcess() {
		return "", func() {}
	}
	c.keepAlive.acquire()
	return c.keepAlive.id, c.keepAlive.release
}

// keepAlive makes one KeepAlive call after another. Its goroutine runs only while it has users.
type keepAlive struct {
	service gavelv1.TransactionServiceClient
	id      string
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu struct {
		sync.Mutex
		users int
		// wasUsed bridges the gaps between the transactions of a busy client.
		wasUsed, isRunning bool
	}
}

func newKeepAlive(service gavelv1.TransactionServiceClient) *keepAlive {
	k := &keepAlive{service: service, id: rand.Text()}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	return k
}

func (k *keepAlive) acquire() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.users++
	k.mu.wasUsed = true
	if !k.mu.isRunning && k.ctx.Err() == nil {
		k.mu.isRunning = true
		k.wg.Go(k.run)
	}
}

func (k *keepAlive) release() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.users--
}

// shouldContinue reports whether another call is needed. Otherwise the goroutine must end.
func (k *keepAlive) shouldContinue() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.isRunning = (k.mu.users > 0 || k.mu.wasUsed) && k.ctx.Err() == nil
	k.mu.wasUsed = false
	return k.mu.isRunning
}

// run only retries after an error. The calls of the transactions report a lasting fault.
func (k *keepAlive) run() {
	for k.shouldContinue() {
		if k.callWithOverlap() != nil {
			pause.For(k.ctx, keepAlivePause)
		}
	}
}

// callWithOverlap starts a second call halfway through its call. Otherwise a kill between two calls
// would break no call.
func (k *keepAlive) callWithOverlap() error {
	request := &gavelv1.KeepAliveRequest{Client: k.id, Wait: durationpb.New(keepAliveWait)}
	running, end := context.WithCancel(k.ctx)
	defer end()
	k.wg.Go(func() {
		if pause.For(running, keepAliveWait/2) {
			_, _ = k.service.KeepAlive(k.ctx, request) // The first call has the same faults.
		}
	})
	_, err := k.service.KeepAlive(k.ctx, request)
	return err
}

func (k *keepAlive) close() {
	k.mu.Lock()
	k.cancel()
	k.mu.Unlock()
	k.wg.Wait()
}
