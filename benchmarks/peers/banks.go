package main

import (
	"context"
	"fmt"
	"net/url"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const accountsPerCaller = 100

// bank is a database with accounts.
type bank struct {
	name   string
	server *pghost.Server
	admin  *pgx.Conn
}

// banks has a database on each server.
type banks [2]bank

// createAccounts takes the name of an existing database for each server.
func (r *rig) createAccounts(ctx context.Context, names ...string) (*banks, error) {
	var pair banks
	for i, srv := range r.Servers {
		admin, err := pgx.Connect(ctx, srv.DSN(names[i]))
		if err != nil {
			return nil, err
		}
		r.Defer(admin.Close)
		pair[i] = bank{names[i], srv, admin}
		if err := pair[i].createAccounts(ctx); err != nil {
			return nil, err
		}
	}
	return &pair, nil
}

func (b bank) createAccounts(ctx context.Context) error {
	// Autovacuum would slow down only some lines. Half-empty pages are pruned without it.
	err := b.server.Exec(ctx, b.name, fmt.Sprintf(`
		CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL)
			WITH (fillfactor = 50, autovacuum_enabled = off);
		INSERT INTO acct SELECT generate_series(0, %d), 0;
		GRANT SELECT, UPDATE ON acct TO %s;
		ANALYZE acct`, crowded.callers*accountsPerCaller-1, child.ApplicationRole))
	if err != nil {
		return fmt.Errorf("create the accounts in %s: %w", b.name, err)
	}
	return nil
}

// reconnect opens or replaces the administrator's connection.
func (b *bank) reconnect(ctx context.Context) error {
	conn, err := pgx.Connect(ctx, b.server.DSN(b.name))
	if err != nil {
		return err
	}
	former := b.admin
	b.admin = conn
	if former == nil {
		return nil
	}
	return former.Close(ctx)
}

// routeURL returns the superuser's URL through a route.
func (b bank) routeURL(ctx context.Context, via route) (*url.URL, error) {
	at, err := url.Parse(b.server.TCPDSN(b.name))
	if err != nil {
		return nil, err
	}
	at.Host, err = via(ctx, at.Host)
	return at, err
}

// sums has the balances of the even and the odd accounts in each database.
type sums [2]struct{ debited, credited int }

func (s sums) addTransfers(n, databases int) sums {
	s[0].debited -= n
	s[databases-1].credited += n
	return s
}

func (pair *banks) readSums(ctx context.Context) (s sums, err error) {
	for i, b := range pair {
		err := b.admin.QueryRow(ctx, `SELECT sum(bal) FILTER (WHERE id % 2 = 0),
			sum(bal) FILTER (WHERE id % 2 = 1) FROM acct`).Scan(&s[i].debited, &s[i].credited)
		if err != nil {
			return s, fmt.Errorf("add up the balances in %s: %w", b.name, err)
		}
	}
	return s, nil
}

// countPrepared leaves out the empty transactions with which a coordinator checks a database.
func countPrepared(ctx context.Context, all []bank) (total int, err error) {
	for _, b := range all {
		var n int
		err := b.admin.QueryRow(ctx, `SELECT count(*) FROM pg_prepared_xacts
			WHERE database = current_database() AND gid NOT LIKE 'gavelprobe.%'`).Scan(&n)
		if err != nil {
			return 0, fmt.Errorf("count the prepared branches in %s: %w", b.name, err)
		}
		total += n
	}
	return total, nil
}

// audit checks the sums, and that no branch is prepared.
func (pair *banks) audit(ctx context.Context, want sums) error {
	prepared, err := countPrepared(ctx, pair[:])
	if err != nil {
		return err
	}
	got, err := pair.readSums(ctx)
	if err != nil {
		return err
	}
	return got.check(want, prepared)
}

func (s sums) check(want sums, prepared int) error {
	if s != want || prepared > 0 {
		return fmt.Errorf("%w: the sums must be %+v (got %+v), and %d branches are prepared",
			bench.ErrAudit, want, s, prepared)
	}
	return nil
}
