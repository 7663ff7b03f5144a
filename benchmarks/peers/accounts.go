package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// A measured transfer has one UPDATE in each database. The rig's own transfers also insert a row,
// so its schema and its audit do not apply here.

const accountsPerCaller = 100

func formatPostgresSchema() []string {
	// Autovacuum would slow down only some lines. Half-empty pages are pruned without it.
	return []string{fmt.Sprintf(`CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL)
			WITH (fillfactor = 50, autovacuum_enabled = off);
		INSERT INTO acct SELECT generate_series(0, %d), 0;
		ANALYZE acct`, crowded.callers*accountsPerCaller-1)}
}

func (p product) formatSchema() []string {
	schema := []string{"CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL)",
		"INSERT INTO acct VALUES (0, 0)"}
	for n := 1; n < busy.callers*accountsPerCaller; n *= 2 {
		schema = append(schema, fmt.Sprintf("INSERT INTO acct SELECT id + %d, 0 FROM acct", n))
	}
	if p == mySQL {
		// Atomikos recovers with the application's account.
		schema = append(schema, "GRANT XA_RECOVER_ADMIN ON *.* TO "+rig.AppRole)
	}
	return schema
}

// sums has the balances of the even and the odd accounts in each database.
type sums [2]struct{ debited, credited int }

func (s sums) addTransfers(n, databases int) sums {
	s[0].debited -= n
	s[databases-1].credited += n
	return s
}

// audit checks that the databases have the sums, and no prepared branch.
func (s sums) audit(ctx context.Context, r *rig.Rig) error {
	hasPrepared, err := hasPreparedBranch(ctx, r)
	if err != nil {
		return err
	}
	var got sums
	for i, d := range r.Databases {
		column, err := rig.QueryColumn[int](ctx, d,
			"SELECT sum(bal) FROM acct GROUP BY id % 2 ORDER BY min(id)")
		if err != nil {
			return fmt.Errorf("add up the balances in %s: %w", d.Name, err)
		}
		got[i].debited, got[i].credited = column[0], column[1]
	}
	if got != s || hasPrepared {
		return fmt.Errorf("%w: the sums must be %+v (got %+v); a branch is prepared: %t",
			bench.ErrAudit, s, got, hasPrepared)
	}
	return nil
}

// hasPreparedBranch reports whether gavel or a peer has left a branch in any database.
func hasPreparedBranch(ctx context.Context, r *rig.Rig) (bool, error) {
	for _, d := range r.Databases {
		if d.MariaDB == nil {
			if names, err := d.ListPrepared(ctx); err != nil || len(names) > 0 {
				return true, err
			}
			continue
		}
		var column any
		err := d.AdminSQL.QueryRowContext(ctx, "XA RECOVER").
			Scan(&column, &column, &column, &column)
		if !errors.Is(err, sql.ErrNoRows) {
			return true, err
		}
	}
	return false, nil
}
