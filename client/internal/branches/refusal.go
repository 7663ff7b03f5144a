package branches

import (
	"context"
	"slices"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// A rollback undoes neither session locks nor MySQL's session variables, so programs restore them
// with deferred statements. If gavel keeps such a statement from running, the pool's next user
// would inherit the state. The connection is therefore closed after any statement that the plain
// driver would have sent. Other failures keep the connection, so a retry needs no reconnect.

// MarkRefused records that gavel has not run the statements. Savepoint commands do not count,
// because they clean nothing up.
func (b *Branch) MarkRefused(texts ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.markRefusedLocked(texts)
}

func (b *Branch) markRefusedLocked(texts []string) {
	b.mu.wasRefused = b.mu.wasRefused || slices.ContainsFunc(texts, func(text string) bool {
		first, _ := pgbranch.FirstWord(text)
		return first != "SAVEPOINT" && !endsSavepoint(text)
	})
}

// MarkIndirect records that a layer above the branch can drop statements whose context has ended.
func (b *Branch) MarkIndirect() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.mayHaveDropped = true
}

// MarkCancelled records that gavel has cancelled the context of the transaction's function. The
// statements that were dropped then count as refused.
func (b *Branch) MarkCancelled() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.wasRefused = b.mu.wasRefused || b.mu.mayHaveDropped
}

// AwaitBarrier waits until the statements may run. After an error they must not be sent.
func (b *Branch) AwaitBarrier(ctx context.Context, texts ...string) error {
	err := b.Barrier.Await(ctx)
	if err != nil {
		b.MarkRefused(texts...)
	}
	return err
}

// ReleaseSession returns the connection to its pool, or closes it if it is not usable or a
// statement was refused.
func (b *Branch) ReleaseSession(usable bool) {
	b.mu.Lock()
	usable = usable && !b.mu.wasRefused
	b.mu.Unlock()
	b.Session.Release(usable)
}
