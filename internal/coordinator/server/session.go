package server

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Session implements the service. It returns after all calls of the session have finished.
func (s *Server) Session(stream gavelv1.TransactionService_SessionServer) error {
	ctx, cancel := context.WithCancel(transport.Untraced(stream.Context()))
	defer cancel()
	x := &session{server: s, stream: stream, ctx: ctx,
		wake: make(chan struct{}, 1), room: make(chan struct{}, 1), callsDone: make(chan struct{}),
		work: make(chan task)}
	x.mu.cancels = map[uint64]context.CancelFunc{}
	x.flushTimer = time.NewTimer(prefetchResponseDelay)
	x.flushTimer.Stop()
	var sender sync.WaitGroup
	sender.Go(x.sendLoop)
	err := x.receiveLoop()
	close(x.work)
	if err != nil {
		// The client can no longer receive responses, so cancel its running calls.
		cancel()
	}
	x.calls.Wait()
	close(x.callsDone)
	sender.Wait()
	return err
}

// session serves one stream. receiveLoop starts the calls, and sendLoop sends their responses.
type session struct {
	server *Server
	stream gavelv1.TransactionService_SessionServer
	// ctx is the parent of all call contexts. It is cancelled when the stream ends.
	ctx   context.Context
	calls sync.WaitGroup
	// work passes a call to an idle worker.
	work chan task

	// wake signals new responses to sendLoop. room signals sent responses to receiveLoop. Each
	// buffers one signal.
	wake, room chan struct{}
	// callsDone is closed when the last call has finished and no more calls can arrive.
	callsDone chan struct{}

	mu struct {
		sync.Mutex
		// cancels has the cancel function of each running call, by call id.
		cancels map[uint64]context.CancelFunc
		// inFlight counts running calls and unsent responses. Limiting both keeps a client that
		// does not read from exhausting the server's memory.
		inFlight int
		// unsent is the total size of the unsent responses, in bytes.
		unsent int
		ready  []queuedResponse
		// idleWorkers counts the goroutines that wait for another call.
		idleWorkers int
		ending      bool
		// endRequested stays set after requestEnd. timerArmed is set while flushTimer runs.
		endRequested, timerArmed bool
	}
	// flushTimer fires when a deferred response has waited for prefetchResponseDelay.
	flushTimer *time.Timer
}

// task is a call for a worker to run.
type task struct {
	ctx  context.Context
	call *gavelv1.SessionCall
}

// maxIdleWorkers bounds the goroutines that wait for another call.
const maxIdleWorkers = 64

// queuedResponse is an unsent response and its size in bytes.
type queuedResponse struct {
	answer *gavelv1.SessionAnswer
	size   int
}

// receiveLoop starts the incoming calls. It returns nil when the client closes its side of the
// stream, and otherwise the error that terminates the session.
func (x *session) receiveLoop() error {
	for {
		m, err := x.stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if n := len(m.GetCalls()); n > wire.MaxSessionBatch {
			return status.Errorf(codes.InvalidArgument,
				"a message must have at most %d calls (got %d)", wire.MaxSessionBatch, n)
		}
		// Handle cancellations first, because they may free capacity for the new calls.
		x.cancelCalls(m.GetCancels())
		for _, call := range m.GetCalls() {
			if err := x.startCall(call); err != nil {
				return err
			}
		}
	}
}

// cancelCalls ignores the ids of calls that have already finished.
func (x *session) cancelCalls(ids []uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, id := range ids {
		if cancel := x.mu.cancels[id]; cancel != nil {
			cancel()
		}
	}
}

// maxUnsent is the size of unsent responses beyond which no further calls are read, in bytes.
const maxUnsent = 4 * wire.MaxSessionResponse

// startCall waits for capacity and passes the call to a worker. The stream is not read during the
// wait, so gRPC flow control slows the client down.
func (x *session) startCall(call *gavelv1.SessionCall) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for x.mu.inFlight >= wire.MaxSessionCalls || x.mu.unsent >= maxUnsent {
		x.mu.Unlock()
		err := x.awaitRoom()
		x.mu.Lock()
		if err != nil {
			return err
		}
	}
	id := call.GetId()
	if x.mu.cancels[id] != nil {
		return status.Errorf(codes.InvalidArgument, "two calls in progress have the id %d", id)
	}
	ctx, cancel := x.callContext(call)
	x.mu.cancels[id] = cancel
	x.mu.inFlight++
	t := task{ctx, call}
	select {
	case x.work <- t:
		x.mu.idleWorkers--
	default:
		x.calls.Go(func() { x.runWorker(t) })
	}
	return nil
}

// runWorker runs t and then further calls. Workers are reused because growing a new goroutine's
// stack costs as much as a call.
func (x *session) runWorker(t task) {
	for ok := true; ok; t, ok = <-x.work {
		if !x.runCall(t.ctx, t.call) {
			return
		}
	}
}

func (x *session) awaitRoom() error {
	select {
	case <-x.room:
		return nil
	case <-x.ctx.Done():
		return status.FromContextError(x.ctx.Err()).Err()
	}
}

// callContext applies the call's trace and deadline, as gRPC does for a unary call. The deadline
// lets the coordinator skip requests whose callers have given up.
func (x *session) callContext(
	call *gavelv1.SessionCall,
) (context.Context, context.CancelFunc) {
	ctx := x.ctx
	if t := txn.ParseTrace(call.GetTraceparent()); !t.IsZero() {
		ctx = txn.WithTrace(ctx, t)
	}
	if timeout := call.GetTimeout(); timeout != nil {
		return context.WithTimeout(ctx, timeout.AsDuration())
	}
	return context.WithCancel(ctx)
}

// runCall runs a call and queues its response. It reports whether the worker should wait for
// another call.
func (x *session) runCall(ctx context.Context, call *gavelv1.SessionCall) (keepWorker bool) {
	answer := x.server.invokeCall(ctx, call)
	size := proto.Size(answer)
	x.mu.Lock()
	x.mu.cancels[call.GetId()]()
	delete(x.mu.cancels, call.GetId())
	x.mu.ready = append(x.mu.ready, queuedResponse{answer, size})
	x.mu.unsent += size
	ahead := call.GetBegin().GetAhead() && !x.mu.endRequested
	if ahead && !x.mu.timerArmed {
		x.mu.timerArmed = true
		x.flushTimer.Reset(prefetchResponseDelay)
	}
	if keepWorker = x.mu.idleWorkers < maxIdleWorkers; keepWorker {
		x.mu.idleWorkers++
	}
	x.mu.Unlock()
	if !ahead {
		trySignal(x.wake)
	}
	return keepWorker
}

// prefetchResponseDelay is how long the response to a prefetching Begin may wait to share a message
// with another response. No caller is blocked on it yet.
const prefetchResponseDelay = 100 * time.Millisecond

func trySignal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// sendLoop sends responses as they become ready, until all calls are done.
func (x *session) sendLoop() {
	age := time.NewTimer(x.server.options.SessionAge)
	defer age.Stop()
	defer x.flushTimer.Stop()
	draining, ending := (<-chan struct{})(x.server.draining), x.server.sessionsEnding()
	for more := true; more; {
		select {
		case <-x.wake:
			// Yield, so other runnable workers can add their responses to this message. On an idle
			// machine this costs nothing.
			runtime.Gosched()
		case <-x.flushTimer.C:
			x.mu.Lock()
			x.mu.timerArmed = false
			x.mu.Unlock()
		case <-age.C:
			x.requestEnd()
		case <-draining:
			draining = nil
			x.requestEnd()
		case <-ending:
			ending = nil
			x.requestEnd()
		case <-x.callsDone:
			more = false
		}
		x.flush()
	}
}

// requestEnd makes the next message ask the client to close its side of the stream.
func (x *session) requestEnd() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.ending, x.mu.endRequested = true, true
}

// flush sends until the queue is empty. Responses accumulate during each send, so batches grow with
// the load. Send errors are ignored, because receiveLoop also detects a broken stream.
func (x *session) flush() {
	for m, size := x.nextMessage(); m != nil; m, size = x.nextMessage() {
		_ = x.stream.Send(m)
		x.mu.Lock()
		x.mu.inFlight -= len(m.GetAnswers())
		x.mu.unsent -= size
		x.mu.Unlock()
		trySignal(x.room)
	}
}

// nextMessage dequeues as many responses as fit into one message, and also returns their size. The
// message is nil if there is nothing to send.
func (x *session) nextMessage() (m *gavelv1.SessionResponse, size int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := batchLen(x.mu.ready)
	if n == 0 && !x.mu.ending {
		return nil, 0
	}
	m = &gavelv1.SessionResponse{
		Answers: make([]*gavelv1.SessionAnswer, n), Ending: x.mu.ending,
	}
	for i, r := range x.mu.ready[:n] {
		m.Answers[i] = r.answer
		size += r.size
	}
	x.mu.ready, x.mu.ending = slices.Delete(x.mu.ready, 0, n), false
	return m, size
}

// batchLen returns how many of the leading responses fit into one message.
func batchLen(all []queuedResponse) int {
	size := 0
	for i, r := range all[:min(len(all), wire.MaxSessionBatch)] {
		size += r.size
		if i > 0 && size > wire.MaxSessionResponse {
			return i
		}
	}
	return min(len(all), wire.MaxSessionBatch)
}
