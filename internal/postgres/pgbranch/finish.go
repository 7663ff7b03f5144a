package pgbranch

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/txn"
)

// FinishResult is the result of one COMMIT PREPARED or ROLLBACK PREPARED.
type FinishResult uint8

const (
	// FinishUnknown means that the connection was lost or replication is unconfirmed. Retry.
	FinishUnknown FinishResult = iota
	// FinishDone means that this statement durably finished the branch.
	FinishDone
	// FinishMissing means that the name is not prepared (42704). [Standing] finds the outcome.
	FinishMissing
	// FinishBusy means that another session is working on the branch (55000). Retry.
	FinishBusy
	// FinishForeign means that the branch belongs to another owner (42501) or database (0A000).
	FinishForeign
	// FinishRefused means that the statement failed with another error, and had no effect.
	FinishRefused
)

// String returns the name of the result.
func (r FinishResult) String() string {
	return [...]string{"unknown", "done", "missing", "busy", "foreign", "refused"}[r]
}

// Finished is the result of [Finish] for one branch.
type Finished struct {
	Result FinishResult
	// Err is the server or connection error if Result is not FinishDone.
	Err error
}

// Finish commits or rolls back prepared transactions in one round trip. PostgreSQL requires a
// separate transaction for each, so one failure does not affect the others. If role is not empty,
// the statements run under SET ROLE. The connection must be idle and outside a transaction. The
// first call enables warnings and synchronous commit for the session; do not change those settings.
//
// The result has one element per name. If ctx is done, Finish closes the connection without a
// cancel request, and branches without a response are FinishUnknown.
func Finish(
	ctx context.Context, conn *pgconn.PgConn, role string, commit bool, names []txn.Name,
) []Finished {
	return finishBranches(ctx, conn, role, false, commit, names)
}

// FinishKeepingRole is like [Finish], but leaves the session in the role, so the next call sends
// only one statement per branch. Call [ResetRole] before any other use of the connection, including
// a call with another role.
func FinishKeepingRole(
	ctx context.Context, conn *pgconn.PgConn, role string, commit bool, names []txn.Name,
) []Finished {
	if conn.CustomData()[keptRoleKey] == role {
		role = ""
	}
	return finishBranches(ctx, conn, role, true, commit, names)
}

// ResetRole leaves the role that [FinishKeepingRole] has kept. Otherwise it sends nothing.
func ResetRole(ctx context.Context, conn *pgconn.PgConn) error {
	if conn.CustomData()[keptRoleKey] == nil {
		return nil
	}
	replies, err := sendQueries(ctx, conn, resetRoleSQL)
	if err == nil {
		err = replies[0].asError()
	}
	if err != nil {
		return fmt.Errorf("pgbranch: reset the role: %w", err)
	}
	delete(conn.CustomData(), keptRoleKey)
	return nil
}

const (
	resetRoleSQL = "RESET ROLE"
	// keptRoleKey is the CustomData key of the role that FinishKeepingRole has set.
	keptRoleKey = "github.com/gavel-tx/gavel/internal/postgres/pgbranch.role"
)

func finishBranches(
	ctx context.Context, conn *pgconn.PgConn, role string, keepsRole, commit bool, names []txn.Name,
) []Finished {
	configured, _ := conn.CustomData()[configuredKey].(bool)
	before := finishPreamble(role, configured)
	queries := finishSQL(before, commit, names)
	if role != "" && !keepsRole {
		queries = append(queries, resetRoleSQL)
	}
	replies, err := sendQueries(ctx, conn, queries...)
	if role != "" && keepsRole && err == nil && replies[len(before)-1].err == nil {
		conn.CustomData()[keptRoleKey] = role
	}
	if !configured && len(replies) > 0 && replies[0].err == nil {
		configured = true
		conn.CustomData()[configuredKey] = true
	}
	done := make([]Finished, len(names))
	for i := range done {
		if at := i + len(before); at < len(replies) {
			done[i] = parseFinishReply(replies[at], commit, configured)
			if done[i].Result == FinishForeign && role != "" {
				// A failed SET ROLE is the root cause, so report it first.
				done[i].Err = errors.Join(replies[len(before)-1].asError(), done[i].Err)
			}
		}
		if done[i].Result == FinishUnknown && done[i].Err == nil {
			done[i].Err = err
		}
	}
	return done
}

// configuredKey is the CustomData key that records that the session's settings were applied.
const configuredKey = "github.com/gavel-tx/gavel/internal/postgres/pgbranch.settled"

// finishPreamble returns the queries that apply the settings, once per connection, and the role.
func finishPreamble(role string, configured bool) (queries []string) {
	if !configured {
		queries = append(queries, enforceSettingsSQL(false))
	}
	if role != "" {
		queries = append(queries, "SET ROLE "+QuoteIdentifier(role))
	}
	return queries
}

func finishSQL(before []string, commit bool, names []txn.Name) []string {
	verb := "ROLLBACK PREPARED "
	if commit {
		verb = "COMMIT PREPARED "
	}
	queries := append(make([]string, 0, len(before)+len(names)+1), before...)
	for _, name := range names {
		queries = append(queries, verb+nameLiteral(name))
	}
	return queries
}

// parseFinishReply returns FinishDone only for the expected tag without a warning. It also requires
// a configured session, because warnings might otherwise be suppressed.
func parseFinishReply(r reply, commit, configured bool) Finished {
	want := "ROLLBACK PREPARED"
	if commit {
		want = "COMMIT PREPARED"
	}
	if r.err != nil {
		return Finished{Result: classifyFinishError(r.err), Err: r.err}
	}
	if len(r.results) != 1 || r.results[0].tag != want || !configured {
		return Finished{}
	}
	if w := r.results[0].warning; w != "" {
		return Finished{Err: fmt.Errorf("%w: %s", ErrNotReplicated, w)}
	}
	return Finished{Result: FinishDone}
}

func classifyFinishError(e *pgconn.PgError) FinishResult {
	if isFatal(e) {
		return FinishUnknown
	}
	switch e.Code {
	case codeUndefinedObject:
		return FinishMissing
	case codeNotInState:
		return FinishBusy
	case codeNoPrivilege, codeNotSupported:
		return FinishForeign
	default:
		return FinishRefused
	}
}
