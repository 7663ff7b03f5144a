package coordinator

import (
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// adoptedSessionSweeps is the number of sweep intervals for which an idle session of an adopted log
// stays open. After gavel tx resolve, the session stops any coordinator that still runs on the
// original log. That coordinator needs one sweep to notice.
const adoptedSessionSweeps = 3

// adoptedSessions tracks the sessions that a resource opens to finish the branches of adopted logs.
// These sessions look like a coordinator of the original log. While they are open, the database
// refuses the lock names of that log, and consistent reads are refused. So they are closed when
// they are idle.
type adoptedSessions struct {
	mu   sync.Mutex
	logs map[txn.LogID]*adoptedSession
}

type adoptedSession struct {
	runningCalls int
	lastUsed     time.Time
	// isAccepted is set if the last call succeeded, so no other coordinator had the resolver lock.
	isAccepted bool
}

// beginCall records a call for an adopted log. Pass the call's error to endCall.
func (s *adoptedSessions) beginCall(log txn.LogID) (endCall func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.logs[log]
	if session == nil {
		session = &adoptedSession{isAccepted: true}
		s.logs[log] = session
	}
	session.runningCalls++
	return func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		session.runningCalls--
		session.lastUsed, session.isAccepted = time.Now(), err == nil
	}
}

// removeFrom removes these sessions from a listing, so the status does not show them as another
// coordinator. Consistent reads do not use listings, and count every session.
func (s *adoptedSessions) removeFrom(l *participant.Listing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.Coordinators = slices.DeleteFunc(l.Coordinators, func(c participant.Coordinator) bool {
		return s.logs[c.Log] != nil && s.logs[c.Log].isAccepted
	})
}

// releaseIdle closes the sessions that were idle for maxIdle. A sidecar does this automatically.
func (s *adoptedSessions) releaseIdle(r participant.Resource, maxIdle time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for log, session := range s.logs {
		if session.runningCalls > 0 || time.Since(session.lastUsed) < maxIdle {
			continue
		}
		delete(s.logs, log)
		if releaser, ok := r.(participant.Releaser); ok {
			releaser.Release(log)
		}
	}
}
