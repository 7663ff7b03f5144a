package sqlresource

import (
	"context"
	"errors"
	"sync"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Act is like [Resource.Use], for operations that require the log's resolver lock. The session
// holds a worker lock while act runs.
func (r *Resource[S]) Act(ctx context.Context, f txn.Fence, act func(S) error) error {
	return r.resolverLocks.withLock(ctx, f, func(t *Right[S]) error {
		return r.useAsWorker(ctx, t, r.withReset(ctx, act))
	})
}

func (r *Resource[S]) useAsWorker(ctx context.Context, t *Right[S], act func(S) error) error {
	return r.pool.useSession(ctx, growAtOnce, func(s S) error {
		if err := r.Dialect.Join(ctx, t, s); err != nil {
			return err
		}
		return act(s)
	})
}

// Finishing is one call of Commit or Rollback.
type Finishing[S Session] struct {
	Branches []participant.Branch
	Findings []participant.Finding
	Commit   bool

	resource     *Resource[S]
	resolverLock *Right[S]
}

// Finish runs a Commit or Rollback call. It reports branches of other logs as Foreign. The function
// work fills in the remaining findings and may be called twice.
func (r *Resource[S]) Finish(
	ctx context.Context, f txn.Fence, b []participant.Branch, commit bool,
	work func(*Finishing[S]) error,
) ([]participant.Finding, error) {
	if err := r.Admit(f, len(b)); err != nil {
		return nil, err
	}
	c := &Finishing[S]{Branches: b, Findings: make([]participant.Finding, len(b)), Commit: commit,
		resource: r}
	for i := range b {
		if b[i].Name.Log != f.Log || f.Log == 0 {
			c.Findings[i] = ForeignLog()
		}
	}
	if len(c.unansweredIndexes(allIndexes(len(b)))) == 0 {
		return c.Findings, nil
	}
	err := r.resolverLocks.withLock(ctx, f, func(t *Right[S]) error {
		c.resolverLock = t
		return work(c)
	})
	return heldFindings(c.Findings, err)
}

// ForeignLog returns the finding for a branch that does not belong to the caller's log.
func ForeignLog() participant.Finding {
	return participant.Finding{Standing: txn.StandingForeign,
		Reason: "the branch belongs to another log"}
}

// Each splits the indexes of the unanswered branches into chunks, and runs act for the chunks on
// parallel sessions. Finishing a branch waits for a disk sync, which parallel sessions can share.
// minChunk is the number of branches that justifies another session. If a connection breaks, act is
// retried once on a new connection for the branches that are still unanswered.
func (c *Finishing[S]) Each(
	ctx context.Context, minChunk int, act func(s S, indexes []int) error,
) error {
	chunks := splitIntoChunks(c.unansweredIndexes(allIndexes(len(c.Branches))), c.resource.conns,
		minChunk)
	if len(chunks) == 0 {
		return nil
	}
	errs := make([]error, len(chunks))
	do := func(n int) {
		errs[n] = c.resource.useAsWorker(ctx, c.resolverLock, func(s S) error {
			return act(s, c.unansweredIndexes(chunks[n]))
		})
	}
	// Run the first chunk inline. It is usually the only one, and a new goroutine would have to
	// grow its stack.
	var running sync.WaitGroup
	for n := range chunks[1:] {
		running.Go(func() { do(n + 1) })
	}
	do(0)
	running.Wait()
	return errors.Join(errs...)
}

// Names returns the names of the branches at the given indexes.
func (c *Finishing[S]) Names(indexes []int) []txn.Name {
	names := make([]txn.Name, len(indexes))
	for n, i := range indexes {
		names[n] = c.Branches[i].Name
	}
	return names
}

func (c *Finishing[S]) unansweredIndexes(indexes []int) []int {
	var rest []int
	for _, i := range indexes {
		if !Answered(c.Findings[i]) {
			rest = append(rest, i)
		}
	}
	return rest
}

func allIndexes(n int) []int {
	indexes := make([]int, n)
	for i := range indexes {
		indexes[i] = i
	}
	return indexes
}

// splitIntoChunks returns at most n chunks. All but the last have at least minSize elements.
func splitIntoChunks(todo []int, n, minSize int) [][]int {
	size := max((len(todo)+n-1)/n, minSize)
	var chunks [][]int
	for len(todo) > 0 {
		end := min(size, len(todo))
		chunks, todo = append(chunks, todo[:end]), todo[end:]
	}
	return chunks
}
