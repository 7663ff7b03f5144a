package sqltx

import (
	"context"

	"github.com/gavel-tx/gavel/client/internal/xa"
)

// attachedBranch is a prepared MariaDB branch that still has its connection.
type attachedBranch struct {
	b *branch
	s *mariaSession
}

// Attached returns nil unless Prepare has kept the connection.
func (b *branch) Attached() xa.Attached {
	if s, ok := b.session.(*mariaSession); ok && s.isAttached {
		return attachedBranch{b, s}
	}
	return nil
}

// Finish implements xa.Attached.
func (a attachedBranch) Finish(ctx context.Context, commit bool) error {
	err := a.s.xa.FinishAttached(ctx, commit)
	a.release(err == nil)
	return err
}

// Detach implements xa.Attached.
func (a attachedBranch) Detach() { a.release(false) }

func (a attachedBranch) release(hasFinished bool) {
	a.s.isAttached, a.s.isReusable = false, hasFinished
	a.b.ReleaseSession(true)
}

// Park implements xa.Attached.
func (a attachedBranch) Park(ctx context.Context) bool {
	return xa.Park(ctx, a.b.db.pool, a.s.grant.ID, a.b.beginOpts.earlierWaits)
}
