package pgserver

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgstandby"
)

// The operator's choice of a database as the delegate is the existence of a view. The catalog
// survives every dump, reaches standbys, and is readable by every role. Publications leave views
// out, and creating or dropping the view takes no lock that a transaction waits for. Databases
// store the view's name, so the name must not change.
const (
	// ChoiceView is the name of the view in the schema gavel.
	ChoiceView = "chosen_delegate"
	// ChooseSQL makes the database the delegate. It is idempotent, and needs the schema gavel.
	ChooseSQL = "CREATE OR REPLACE VIEW gavel." + ChoiceView + " AS SELECT true AS is_chosen"
	// UndoChoiceSQL makes clients prepare their branches at the database again.
	UndoChoiceSQL = "DROP VIEW IF EXISTS gavel." + ChoiceView
	// IsChosenSQL is a boolean expression that reports whether the database is the delegate.
	IsChosenSQL = `EXISTS (SELECT FROM pg_catalog.pg_class
		WHERE relname = '` + ChoiceView + `' AND relkind = 'v'
		AND relnamespace = pg_catalog.to_regnamespace('gavel'))`
)

// The warning for a delegate at a server for which [HasOnlyAsyncStandbys] reports true.
const (
	AsyncDelegateRisk = "all standbys of the delegate are asynchronous: a failover can lose its " +
		"half of recent commits, without an alert"
	AsyncDelegateFix = "make replication synchronous (synchronous_standby_names), and promote " +
		"only synchronous standbys"
)

// HasOnlyAsyncStandbys reports whether the server has connected standbys, and commits wait for
// none of them. Every role may call it on an idle connection.
func HasOnlyAsyncStandbys(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	row, err := queryRow(ctx, conn, pgstandby.CountSQL)
	return err == nil && string(row[1]) != "0" && string(row[2]) == "0", err
}
