package replica

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// maxCandidates is how many replicas keep the connections for an immediate takeover.
	maxCandidates = 2
	// addressCheckInterval is the time between two checks of a replica's address.
	addressCheckInterval = 10 * time.Second
	// assignmentDelay is how long a new owner leaves all roles unchanged. Each promotion opens
	// connections to the log and the resources, which would slow down the takeover. An incomplete
	// roster would also promote the wrong replicas.
	assignmentDelay = heartbeatInterval
)

// roster is the owner's list of the replicas that have joined it. It lasts for one tenure, and is
// safe for concurrent use.
type roster struct {
	creds credentials.TransportCredentials
	// assignFrom is the time of the first assignments.
	assignFrom time.Time
	// drainRequests receives a value if a replica asks for the log.
	drainRequests chan struct{}
	// drained is closed when that replica may take the log, and ended at the end of the tenure.
	drained, ended chan struct{}

	mu sync.Mutex
	// entries are ordered by peer.Started, so a replica keeps its rank when it rejoins.
	entries []*rosterEntry
}

type rosterEntry struct {
	peer
	// isUnreachable is the result of the last check of the address.
	isUnreachable atomic.Bool
}

func newRoster(creds credentials.TransportCredentials) *roster {
	return &roster{creds: creds, drainRequests: make(chan struct{}, 1),
		drained: make(chan struct{}), ended: make(chan struct{}),
		assignFrom: time.Now().Add(assignmentDelay)}
}

// serveJoin implements joinMethod. The replica is listed until its stream ends.
func (r *roster) serveJoin(_ any, stream grpc.ServerStream) error {
	ctx, e := stream.Context(), &rosterEntry{}
	if err := receiveJSON(stream, &e.peer); err != nil {
		return err
	}
	defer r.add(e)()
	var a assignment
	var checkedAt time.Time
	for delay := time.Until(r.assignFrom); ; delay = heartbeatInterval {
		select {
		case <-time.After(delay):
		case <-r.ended:
			return noOwnerError()
		case <-ctx.Done():
			return ctx.Err()
		}
		if time.Since(checkedAt) >= addressCheckInterval {
			a.DialError, checkedAt = "", time.Now()
			if err := e.checkAddress(ctx, r.creds); err != nil {
				a.DialError = err.Error()
			}
			e.isUnreachable.Store(a.DialError != "")
		}
		a.IsFollower = !slices.Contains(r.chooseCandidates(), e)
		if err := sendJSON(stream, a); err != nil {
			return err
		}
	}
}

func (r *roster) add(e *rosterEntry) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries = append(r.entries, e)
	slices.SortFunc(r.entries, func(a, b *rosterEntry) int { return a.Started.Compare(b.Started) })
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.entries = slices.DeleteFunc(r.entries, func(o *rosterEntry) bool { return o == e })
	}
}

func (r *roster) list() []*rosterEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.entries)
}

// chooseCandidates returns reachable replicas with the most resources. It prefers the replicas that
// started last, because a rolling deploy stops the others first.
func (r *roster) chooseCandidates() (chosen []*rosterEntry) {
	most := 0
	for _, e := range slices.Backward(r.list()) {
		switch n := len(e.Resources); {
		case e.isUnreachable.Load():
		case n > most:
			chosen, most = []*rosterEntry{e}, n
		case n == most && len(chosen) < maxCandidates:
			chosen = append(chosen, e)
		}
	}
	return chosen
}

// serveDrain implements drainMethod.
func (r *roster) serveDrain(_ any, stream grpc.ServerStream) error {
	select {
	case r.drainRequests <- struct{}{}:
	default:
	}
	select {
	case <-r.drained:
	case <-r.ended:
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
	return stream.SendMsg(&emptypb.Empty{})
}

// isOutvoted reports whether more replicas fail to reach the owner than reach it. Each report is
// "ID ADDRESS". A report counts only if the owner can reach its sender, so an isolated replica
// cannot take the log from a healthy owner.
func (r *roster) isOutvoted(ctx context.Context, reports []string) bool {
	joined := r.list()
	var votes atomic.Int64
	var checks sync.WaitGroup
	for _, report := range reports {
		id, address, _ := strings.Cut(report, " ")
		joined = slices.DeleteFunc(joined, func(e *rosterEntry) bool { return e.ID == id })
		checks.Go(func() {
			if (peer{ID: id, Address: address}).checkAddress(ctx, r.creds) == nil {
				votes.Add(1)
			}
		})
	}
	checks.Wait()
	return int(votes.Load()) > len(joined)
}
