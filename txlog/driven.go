package txlog

import "errors"

// Work describes the pending work of a log with [Options].Driven. It is zero if nothing is pending,
// if the log has failed or was closed, and if the log is not driven.
type Work struct {
	// Group reports whether Step(false) would commit a group, because it is forced or full.
	Group bool
	// Lazy reports whether there are records that are not forced. Vouch reports whether the last
	// group is not yet followed by a frame that confirms it as durable. Step(true) handles both,
	// records first.
	Lazy, Vouch bool
	// Stock reports whether the next segment or the reserve for a snapshot is missing. Tend creates
	// them.
	Stock bool
}

var errNotDriven = errors.New("txlog: the log was not opened to be driven")

// Work returns the pending work of a log with [Options].Driven. The rules of [Log.Step] apply.
func (l *Log) Work() Work {
	if !l.opts.Driven {
		return Work{}
	}
	return l.pendingWork()
}

// pendingWork must be called by the goroutine that owns the writer.
func (l *Log) pendingWork() Work {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failure != nil || l.mu.closed {
		return Work{}
	}
	group := l.isGroupReadyLocked()
	return Work{
		Group: group,
		Lazy:  len(l.mu.queue) > 0 && !group,
		Vouch: l.w.unconfirmed,
		Stock: l.mu.spare == nil || !l.mu.reserved || !l.room.Load(),
	}
}

// Step runs one iteration of the flusher for a log with [Options].Driven, and calls OnSync and
// OnPersisted as usual. It commits the oldest group if that group is forced or full, or if due is
// true. If due is true and nothing is queued, Step writes the empty frame that confirms the last
// group. wrote reports whether a group was committed; more groups may then be queued. The flusher
// of a normal log does this due work after 5 to 15 ms of idleness.
//
// An error that wraps ErrNoSpace means that the disk has no room for another segment: the group
// stays in the queue, and the next Step tries again. Other errors are ErrFailed and ErrClosed.
//
// Call Step, Tend, Work, Snapshot and Close of a driven log from one goroutine, and not from within
// OnPersisted, OnSync or OnFailed. To simulate a crash, stop calling them.
func (l *Log) Step(due bool) (wrote bool, err error) {
	if err := l.checkDriven(); err != nil {
		return false, err
	}
	wrote, err = l.flushOnce(due)
	if err == nil || errors.Is(err, ErrNoSpace) {
		return wrote, err
	}
	l.fail(err)
	return false, l.failure()
}

// Tend runs one iteration of the background work for a log with [Options].Driven: it creates the
// next segment and the reserve for a snapshot if they are missing. An error that wraps ErrNoSpace
// means that the disk is full, and [Log.Room] is false until a later Tend succeeds; a normal log
// retries every second. Other errors are ErrFailed and ErrClosed. The rules of [Log.Step] apply.
func (l *Log) Tend() error {
	if err := l.checkDriven(); err != nil {
		return err
	}
	err := l.preallocateOnce()
	if err == nil || errors.Is(err, ErrNoSpace) {
		return err
	}
	return l.failure()
}

// checkDriven returns an error unless the log is driven and usable.
func (l *Log) checkDriven() error {
	if !l.opts.Driven {
		return errNotDriven
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkUsableLocked()
}
