package branches

// Unwatched is a period in which the application may use the connection without Enter or Resume.
type Unwatched uint8

const (
	// UntilNextStatement is for rows whose end the driver does not report.
	UntilNextStatement Unwatched = iota + 1
	// UntilEnd is for a raw connection that was handed to the application.
	UntilEnd
)

// MarkUnwatched makes the branch count as busy for the period u.
func (b *Branch) MarkUnwatched(u Unwatched) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.unwatched = max(b.mu.unwatched, u)
}

// Progress implements client.IsolatedBranch.
func (b *Branch) Progress() (statements uint64, isBusy bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.statements, b.mu.inUse || b.mu.open || b.mu.unwatched != 0
}

// RunIfUnused is like RunIfIdle, but also skips f while the branch is marked as unwatched.
func (b *Branch) RunIfUnused(f func()) {
	b.RunIfIdle(func() {
		if b.mu.unwatched == 0 {
			f()
		}
	})
}
