package postgres

import (
	"context"
	"time"
)

// dedicatedSession is a connection outside the pool. It is closed when it is no longer used.
type dedicatedSession struct {
	// sem is a one-slot semaphore that guards the other fields.
	sem       chan struct{}
	session   *session
	idleTimer *time.Timer
	isClosed  bool
}

func newDedicatedSession() dedicatedSession {
	return dedicatedSession{sem: make(chan struct{}, 1)}
}

// lock gives the caller the exclusive use of d.session, which may be nil.
func (d *dedicatedSession) lock(ctx context.Context) error {
	select {
	case d.sem <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if d.isClosed {
		<-d.sem
		return ErrClosed
	}
	if d.idleTimer != nil {
		d.idleTimer.Stop()
	}
	return nil
}

// unlock releases d.session. The session is closed unless it is used again within idleTimeout.
func (d *dedicatedSession) unlock(idleTimeout time.Duration) {
	if d.session != nil {
		d.idleTimer = time.AfterFunc(idleTimeout, d.disconnectIfUnused)
	}
	<-d.sem
}

func (d *dedicatedSession) disconnectIfUnused() {
	select {
	case d.sem <- struct{}{}:
		d.disconnect()
		<-d.sem
	default:
	}
}

// disconnect closes the session. The caller holds sem.
func (d *dedicatedSession) disconnect() {
	if d.session != nil {
		<-d.session.Discard()
		d.session = nil
	}
}

func (d *dedicatedSession) close() {
	if d.lock(context.Background()) == nil {
		d.disconnect()
		d.isClosed = true
		d.unlock(0)
	}
}
