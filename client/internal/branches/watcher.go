package branches

import (
	"context"

	"github.com/gavel-tx/gavel/client"
)

// Watcher is a branch's use of a watcher: see package serializable.
type Watcher interface {
	// Confirm returns nil if the watcher is still open.
	Confirm(ctx context.Context) error
	// Leave lets the watcher end. It may be called again.
	Leave()
	// SetValidation chooses between a watcher and a mark.
	SetValidation(isLocal bool, validate func(ctx context.Context, mark string) error)
	// Mark returns the mark, or "".
	Mark() string
}

// SetWatcher is called when a branch with client.OpenOptions.Watched is opened. Review calls
// protect, and CheckReads calls checkReads. Both functions may use the connection.
func (b *Branch) SetWatcher(w Watcher, protect, checkReads func(context.Context) error) {
	b.watcher, b.protect, b.checkReads = w, protect, checkReads
}

// SetValidation chooses between a watcher and a mark.
func (b *Branch) SetValidation(isLocal bool, validate func(context.Context, string) error) {
	b.watcher.SetValidation(isLocal, validate)
}

// Mark returns the mark after Prepare, or "".
func (b *Branch) Mark() string { return b.watcher.Mark() }

// CheckReads fails with SQLSTATE 40001 if the branch's reads are stale. Finish must follow.
func (b *Branch) CheckReads(ctx context.Context) error {
	if err := b.close(); err != nil && err != errOpenTx || b.Session.State().Transaction == Unsent {
		return err
	}
	return b.checkReads(ctx)
}

// HasWatcher reports whether SetWatcher was called.
func (b *Branch) HasWatcher() bool { return b.watcher != nil }

// ConfirmWatcher returns nil if the branch's reads have been protected since Review.
func (b *Branch) ConfirmWatcher(ctx context.Context) error { return b.watcher.Confirm(ctx) }

// LeaveWatcher ends that protection, if the branch has a watcher.
func (b *Branch) LeaveWatcher() {
	if b.HasWatcher() {
		b.watcher.Leave()
	}
}

// reviewWatched never finds a reader, because a reader's COMMIT would end the protection before the
// other branches are prepared.
func (b *Branch) reviewWatched(ctx context.Context) client.Review {
	if err := b.protect(ctx); err != nil {
		return b.failedReview(err)
	}
	return client.Review{Finding: client.FoundWriter}
}
