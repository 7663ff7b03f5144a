//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"slices"
	"testing"
)

// querier is a *sql.DB or *sql.Conn.
type querier interface {
	executor
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	PingContext(ctx context.Context) error
}

// observeSession returns what a program reads of its session's state between its statements.
func (s *shop) observeSession(ctx context.Context, db querier) (seen []int) {
	exec := execOn(db)
	observe := func(query string) {
		var n int
		s.check(db.QueryRowContext(ctx, query).Scan(&n))
		seen = append(seen, n)
	}
	observe(`SELECT SQL_CALC_FOUND_ROWS seq FROM seq_1_to_7 LIMIT 1`)
	observe(`SELECT FOUND_ROWS()`)
	observe(`SELECT SQL_CALC_FOUND_ROWS seq FROM seq_1_to_9 LIMIT 1`)
	s.check(db.PingContext(ctx))
	observe(`SELECT FOUND_ROWS()`)
	s.check(exec(ctx, `UPDATE goods SET n = n + 1 + 0 * LAST_INSERT_ID(42)`))
	observe(`SELECT ROW_COUNT()`)
	s.check(exec(ctx, `INSERT IGNORE INTO goods VALUES ('apples', 1)`))
	observe(`SHOW COUNT(*) WARNINGS`)
	if exec(ctx, `INSERT INTO goods VALUES ('apples', 1)`) == nil {
		s.t.Error("a duplicate was inserted")
	}
	var level, message string
	var code int
	s.check(db.QueryRowContext(ctx, `SHOW WARNINGS`).Scan(&level, &code, &message))
	seen = append(seen, code)
	observe(`SELECT LAST_INSERT_ID()`)
	return seen
}

func TestSessionStateMatchesThePlainDriver(t *testing.T) {
	s := nativeShop{server: maria}
	s.open(t)
	plain, err := s.openAdmin().Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := s.observeSession(t.Context(), plain)
	s.check(plain.Close())
	db := openDoor(t, s.stock)
	s.mustCommit(func(ctx context.Context) error {
		if got := s.observeSession(ctx, db); !slices.Equal(got, want) {
			t.Errorf("the program reads %v, and %v without gavel", got, want)
		}
		return s.pay(ctx)
	})
	s.want(70, 102)
}
