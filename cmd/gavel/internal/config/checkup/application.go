package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/txn"
)

// CheckApplication logs in at o.SQL as an application. A fault fails all of that application's
// transactions, so it is a FAIL. The resource's own checks only warn about the same role, because a
// coordinator must keep serving its other applications.
func CheckApplication(ctx context.Context, limit time.Duration, o resource.Opened) []Finding {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	found, err := checkApplication(ctx, o)
	if err != nil {
		o.Target = *o.SQL
		found = append(found, describeErrorFinding(o,
			fmt.Errorf("the application cannot log in: %w", cmp.Or(errors.Unwrap(err), err))))
	}
	return found
}

func checkApplication(ctx context.Context, o resource.Opened) ([]Finding, error) {
	session, err := dbsetup.Connect(ctx, o.Name, *o.SQL, "")
	if err != nil {
		return nil, err
	}
	defer session.Close(ctx)
	finisher, err := pglogin.ParseDSN(o.Target.DSN)
	if err != nil || o.Target.ReadOnly {
		return nil, err
	}
	err = pgbranch.Ownable(ctx, session.Conn, pgbranch.PrepareOptions{OwnerRole: o.SQL.OwnerRole,
		Owner: txn.Owner{Role: o.Target.OwnerRole, Finisher: finisher.ConnConfig.User}})
	if errors.Is(err, pgbranch.ErrOwner) {
		what, fix, _ := strings.Cut(strings.TrimPrefix(err.Error(), "pgbranch: "), "; run: ")
		fix = strings.Replace(fix, "; or ", "; -- or ", 1)
		return []Finding{Fail(o.Name, fix, "%s", what)}, nil
	}
	if err != nil {
		return nil, err
	}
	row, err := session.QueryRow(ctx, "SELECT current_user")
	if err != nil {
		return nil, err
	}
	state, err := session.Inspect(ctx, dbsetup.Watched(), finisher.ConnConfig.User, row)
	if err != nil || state == dbsetup.Current {
		return nil, err
	}
	// The level is optional, so this is no warning.
	f := OK(o.Name, "serializable transactions across databases are not set up for role %s", row[0])
	if state == dbsetup.Outdated {
		f = OK(o.Name, "the set-up for serializable transactions across databases is outdated")
	}
	f.Fix = strings.Join(dbsetup.Watched().Schema(finisher.ConnConfig.User, row...), ";\n") + ";"
	return []Finding{f}, nil
}
