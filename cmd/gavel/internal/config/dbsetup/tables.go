package dbsetup

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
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
		Schema:     pgbranch.MarkerSchema,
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
		Schema: func(_ string, applications ...string) []string {
			return pgbranch.WatchSchema(applications...)
		},
		Check: func(context.Context, *pgconn.PgConn) (string, error) { return "", nil }}
}
