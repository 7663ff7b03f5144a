package dbsetup

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Fence has the tokens of named locks.
func Fence() Table {
	return Table{Name: "fence", Contents: "tokens of locks",
		IfUnusable: "Transactions under a lock fail at this database.",
		Schema:     pgbranch.FenceSchema, Check: pgbranch.TryFence}
}

// Markers has the decisions that are left to a database.
func Markers() Table {
	return Table{Name: "marker", Contents: "markers",
		IfUnusable: "No transaction can leave its decision to this database.",
		Schema:     pgbranch.MarkerSchema, AtMySQL: optInDelegates,
		Check: func(ctx context.Context, conn *pgconn.PgConn) (string, error) {
			setup, err := pgbranch.LookMarkers(ctx, conn)
			return setup.Fault, err
		}}
}

// Outbox has notifications and messages.
func Outbox() Table {
	return Table{Name: "outbox", Contents: "notifications and messages",
		IfUnusable: "Notifications and messages cannot be sent from this database.",
		Schema:     pgbranch.OutboxSchema,
		Check: func(ctx context.Context, conn *pgconn.PgConn) (string, error) {
			setup, err := pgbranch.LookOutbox(ctx, conn)
			if err == nil && !setup.Usable {
				return "the session's role may not read and remove rows of gavel.outbox, " +
					"gavel.message and gavel.received", nil
			}
			return "", err
		}}
}

// Witness has the positions of shared logs.
func Witness() Table {
	return Table{Name: "witness", Contents: "positions of logs", IsPrivate: true,
		IfUnusable: "This database is no witness.",
		Schema: func(finisher string, _ ...string) []string {
			return pgbranch.WitnessSchema(finisher)
		},
		Check: func(ctx context.Context, conn *pgconn.PgConn) (string, error) {
			setup, err := pgbranch.LookWitness(ctx, conn)
			return setup.Fault, err
		}}
}

// Watched is the table through which PostgreSQL orders serializable global transactions.
func Watched() Table {
	return Table{Name: "watched", IfUnusable: "Serializable transactions fail at this database.",
		Schema: buildWatchSchema,
		Check:  func(context.Context, *pgconn.PgConn) (string, error) { return "", nil }}
}

// revokeIfNewSQL must precede the creation of gavel.watched. In an existing installation, roles
// that init does not know may depend on the grant to PUBLIC.
const revokeIfNewSQL = `DO $$ BEGIN
  IF to_regclass('gavel.watched') IS NULL THEN
    REVOKE ALL ON FUNCTION gavel.insert_mark, gavel.validate_marks FROM PUBLIC;
  END IF;
END $$`

// buildWatchSchema is pgbranch.WatchSchema with grants to the given roles instead of PUBLIC.
func buildWatchSchema(finisher string, applications ...string) []string {
	var first, rest []string
	for _, s := range pgbranch.WatchSchema(applications...) {
		if strings.HasPrefix(s, "CREATE SCHEMA") || createsFunction.MatchString(s) {
			first = append(first, s)
		} else if !strings.HasSuffix(s, " TO PUBLIC") {
			rest = append(rest, s)
		}
	}
	grant := func(function, role string) string {
		return "GRANT EXECUTE ON FUNCTION " + function + " TO " + pgbranch.QuoteIdentifier(role)
	}
	rest = append(rest, grant("gavel.validate_marks", finisher))
	for _, role := range applications {
		rest = append(rest, grant("gavel.insert_mark", role))
	}
	return slices.Concat(first, []string{revokeIfNewSQL}, rest)
}
