package branches

// Unwatched says for how long the application can use a connection without Enter or Resume.
type Unwatched uint8

const (
	// UntilNextStatement is for rows whose end the driver does not report.
	UntilNextStatement Unwatched = iota + 1
	// UntilEnd is for a connection that the application has got.
	UntilEnd
)

// MarkUnwatched makes the branch count as busy for so long.
func (b *Branch) MarkUnwatched(u Unwatched) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.unwatched = max(b.mu.unwatched, u)
}

// Progress implements client.IsolatedBranch.
func (b *Branch) Progress() (statements uint64, isBusy bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.statements, b.mu.inside || b.mu.open || b.mu.unwatched != 0
}

// RunIfUnused is RunIfIdle for a connection that the application cannot use unseen.
func (b *Branch) RunIfUnused(f func()) {
	b.RunIfIdle(func() {
		if b.mu.unwatched == 0 {
			f()
		}
	})
}
