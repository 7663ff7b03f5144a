package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// Prepare votes for branches that applications have prepared, based on pg_prepared_xacts:
//
//	(yes)      listed, the adapter can assume the owner role, and a synchronous write after the
//	           listing succeeded without a warning: Yes
//	(foreign)  listed, but the adapter cannot assume the owner role: No. The branch can be neither
//	           committed nor rolled back, and the evidence shows that it is prepared. The reason
//	           has the SQL that releases it
//	(other)    the branch belongs to another log: Unknown
//	(waiting)  listed, but not confirmed by the synchronous standby: Unknown
//	(absent)   not listed: Unknown. The branch may still be prepared later, so only its own
//	           session can vote No
//
// The write is needed because a branch is listed while its PREPARE still waits for a standby.
func (r *Resource) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	return r.shared.Vote(ctx, f, b, func(s *session, votes []participant.Vote) error {
		return r.collectVotes(ctx, s, f, b, votes)
	})
}

// codeNoPrivilege is the SQLSTATE with which PostgreSQL refuses to finish a branch of another
// owner.
const codeNoPrivilege = "42501"

func (r *Resource) collectVotes(
	ctx context.Context, s *session, f txn.Fence, b []participant.Branch,
	votes []participant.Vote,
) error {
	found, err := r.findPrepared(ctx, s, sqlresource.Names(b))
	if err != nil {
		return err
	}
	barrierErr := pgbranch.Barrier(ctx, s.PgConn)
	if barrierErr != nil && !errors.Is(barrierErr, pgbranch.ErrNotReplicated) {
		return fmt.Errorf("postgres: make the branches that %s lists durable: %w", r.config.Name,
			barrierErr)
	}
	for i := range b {
		votes[i] = voteFromListing(f, b[i].Name, found, barrierErr)
	}
	return nil
}

func voteFromListing(
	f txn.Fence, name txn.Name, found map[txn.Name]participant.Listed, barrierErr error,
) participant.Vote {
	listed, exists := found[name]
	switch {
	case name.Log != f.Log:
		return participant.Vote{Reason: sqlresource.ForeignLog().Reason} // (other)
	case !exists:
		return participant.Vote{Reason: "the branch is not listed as prepared"} // (absent)
	case !listed.Ours:
		return participant.Vote{Vote: txn.VoteNo, Evidence: listed.Evidence,
			Reason: explainNoVote(listed), SQLState: codeNoPrivilege} // (foreign)
	case barrierErr != nil:
		return participant.Vote{Reason: barrierErr.Error()} // (waiting)
	}
	return participant.Vote{Vote: txn.VoteYes, Evidence: listed.Evidence} // (yes)
}
