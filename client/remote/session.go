package remote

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

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// errNoSession means that a call was not executed in a session, and must be sent as a unary call.
var errNoSession = errors.New("client/remote: the coordinator does not support sessions")

// session is one stream and the calls on it. It opens with its first call:
//
//	OPEN ──the coordinator asks for the end──▶ DRAINING ──last answer, half-close──▶ CLOSED
//	  └──────────────────────────── the stream breaks ───┴─────────────────────────▶ CLOSED
//
// Only an open session accepts calls. A draining session still sends the calls that it has
// accepted, because the coordinator reads until the client half-closes. A client also drains its
// session and opens another if its token was rejected, or if a standby has responded. If the stream
// breaks, the effect of all pending calls is unknown.
type session struct {
	dispatcher *dispatcher
	// wake signals the sender that there is work. A buffer of one is enough.
	wake chan struct{}
	// done is closed in the state CLOSED.
	done chan struct{}

	mu struct {
		sync.Mutex
		state sessionState
		// gotResponse is true once the coordinator has responded, so it supports sessions.
		gotResponse bool
		lastID      uint64
		// pending holds the calls that still wait for a response, by id.
		pending map[uint64]*pendingCall
		// queue holds the unsent calls in order. It may include cancelled calls.
		queue      []*pendingCall
		cancels    []uint64
		prefetched prefetchCache
	}
	// expiryTimer fires when a prefetched transaction has expired.
	expiryTimer *time.Timer
}

type sessionState uint8

const (
	sessionOpen sessionState = iota
	sessionDraining
	sessionClosed
)

// pendingCall is a call that waits for its response.
type pendingCall struct {
	call *gavelv1.SessionCall
	// size is the encoded size of call, in bytes.
	size int
	// done is buffered, so delivering the reply never blocks.
	done chan reply
	// onReply, if not nil, receives the reply instead of done, with the session's lock held. It is
	// not called if the session breaks. sentAt is when the call was sent.
	onReply func(reply)
	sentAt  time.Time
	// sent is true if the call may have reached the coordinator. The session's lock guards it.
	sent bool
}

type reply struct {
	answer *gavelv1.SessionAnswer
	err    error
}

func newSession(d *dispatcher) *session {
	s := &session{dispatcher: d, wake: make(chan struct{}, 1), done: make(chan struct{})}
	s.mu.pending, s.mu.prefetched.groups = map[uint64]*pendingCall{}, map[string]*prefetchGroup{}
	s.expiryTimer = time.NewTimer(prefetchTTL)
	s.expiryTimer.Stop()
	return s
}

// submit queues a call. It returns false unless the session is open.
func (s *session) submit(pc *pendingCall) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.state != sessionOpen {
		return false
	}
	s.enqueue(pc)
	s.wakeSender()
	return true
}

// enqueue adds a call to the next message. The caller holds the lock.
func (s *session) enqueue(pc *pendingCall) {
	s.mu.lastID++
	pc.call.Id = s.mu.lastID
	s.mu.pending[pc.call.Id] = pc
	s.mu.queue = append(s.mu.queue, pc)
}

func (s *session) wakeSender() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// cancel drops a call whose context has ended, and notifies the coordinator if the call was sent.
func (s *session) cancel(pc *pendingCall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.pending[pc.call.Id] != pc {
		return
	}
	delete(s.mu.pending, pc.call.Id)
	if pc.sent {
		s.mu.cancels = append(s.mu.cancels, pc.call.Id)
	}
	s.wakeSender()
}

// run owns the stream, from its opening to its end.
func (s *session) run() {
	ctx, cancel := context.WithCancel(s.dispatcher.ctx)
	defer cancel()
	stream, err := s.dispatcher.service.Session(ctx)
	if err != nil {
		s.closeWithError(err)
		return
	}
	var receiver sync.WaitGroup
	receiver.Go(func() { s.closeWithError(s.receiveLoop(stream)) })
	if err := s.sendLoop(stream); err != nil {
		s.closeWithError(err)
		cancel()
	}
	receiver.Wait()
}

// sendLoop sends batches until the session ends. Calls accumulate while a batch is being sent.
func (s *session) sendLoop(stream gavelv1.TransactionService_SessionClient) error {
	for {
		select {
		case <-s.wake:
			// Yield, so runnable callers can add their calls to this batch. On an idle machine this
			// does not delay a single call.
			runtime.Gosched()
		case <-s.expiryTimer.C:
			s.handleExpiryTimer()
		case <-s.done:
			return nil
		}
		for m := s.nextBatch(); m != nil; m = s.nextBatch() {
			if err := stream.Send(m); errors.Is(err, io.EOF) {
				return nil // The stream broke. receiveLoop gets the cause.
			} else if err != nil {
				return err
			}
		}
		if s.isDrained() {
			return stream.CloseSend()
		}
	}
}

// isDrained reports whether the session takes no more calls, and has none left.
func (s *session) isDrained() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.state == sessionDraining && len(s.mu.pending) == 0 && len(s.mu.cancels) == 0
}

// nextBatch builds a message from the queue, within the size limits, or returns nil. It includes
// all cancellations: they cannot outnumber the calls in flight, and they free slots for new calls.
func (s *session) nextBatch() *gavelv1.SessionRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &gavelv1.SessionRequest{Cancels: s.mu.cancels}
	s.mu.cancels = nil
	n, size, now := 0, 0, time.Now()
	for _, pc := range s.mu.queue {
		if s.mu.pending[pc.call.Id] == pc {
			size += pc.size
			if len(m.Calls) == wire.MaxSessionBatch || size > wire.MaxSessionRequest {
				break
			}
			pc.sent, pc.sentAt = true, now
			m.Calls = append(m.Calls, pc.call)
		}
		n++
	}
	s.mu.queue = slices.Delete(s.mu.queue, 0, n)
	if len(m.Calls)+len(m.Cancels) == 0 {
		return nil
	}
	return m
}

// receiveLoop delivers responses until the stream ends, and returns the stream's error.
func (s *session) receiveLoop(stream gavelv1.TransactionService_SessionClient) error {
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		s.deliverResponses(m)
	}
}

// startDrain stops accepting calls. Pending calls continue.
func (s *session) startDrain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startDrainLocked()
}

// startDrainLocked is startDrain for a caller that holds the lock.
func (s *session) startDrainLocked() {
	if s.mu.state == sessionOpen {
		s.discardPrefetched()
		s.mu.state = sessionDraining
		s.wakeSender()
	}
}

// deliverResponses passes each response to its caller, and drops responses to cancelled calls.
func (s *session) deliverResponses(m *gavelv1.SessionResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.gotResponse = true
	for _, answer := range m.GetAnswers() {
		if pc := s.mu.pending[answer.GetId()]; pc != nil && pc.sent {
			delete(s.mu.pending, answer.GetId())
			if pc.onReply != nil {
				pc.onReply(reply{answer: answer})
				continue
			}
			pc.done <- reply{answer: answer}
		}
	}
	if m.GetEnding() {
		s.startDrainLocked()
	}
	if s.mu.state == sessionDraining {
		s.wakeSender()
	}
}

// closeWithError closes the session and fails all pending calls. Only the first error counts.
func (s *session) closeWithError(err error) {
	s.mu.Lock()
	if s.mu.state == sessionClosed {
		s.mu.Unlock()
		return
	}
	s.mu.state = sessionClosed
	cause, pending := s.mapStreamError(err), s.mu.pending
	s.mu.pending, s.mu.queue = nil, nil
	close(s.done)
	s.mu.Unlock()
	if errors.Is(cause, errNoSession) {
		s.dispatcher.disableSessions()
	}
	for _, pc := range pending {
		if pc.onReply == nil {
			pc.done <- reply{err: cause}
		}
	}
}

// mapStreamError converts the stream's error to the error for its pending calls:
//
//	the coordinator has no such method      the call was not made
//	it rejects this client                  the same error as for a unary call
//	anything else                           UNAVAILABLE: the effect is unknown
//
// Stream-level codes, such as for an oversized message, must not reach a call that did not cause
// them.
func (s *session) mapStreamError(err error) error {
	switch status.Code(err) {
	case codes.Unimplemented:
		if !s.mu.gotResponse {
			return errNoSession
		}
	case codes.Unauthenticated, codes.PermissionDenied, codes.Unavailable:
		return err
	}
	return status.Errorf(codes.Unavailable, "the session ended: %v", err)
}
