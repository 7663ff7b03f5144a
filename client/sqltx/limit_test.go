//go:build integration || soak

package sqltx_test

import (
	"database/sql"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/sqltx"
)

// TestCloseRestoresThePoolsLimit runs steps on a pool and on the results a, b and c of Open. A step
// sets a limit or closes a result, and ends with the limit that the pool must then have.
func TestCloseRestoresThePoolsLimit(t *testing.T) {
	pool := newBank(t).SQLPools[0]
	for name, steps := range map[string]string{
		"one result":          "pool 20 20, a 1 1, a close 20",
		"no own limit":        "pool 0 0, a 3 3, a close 0",
		"lower own limit":     "pool 2 2, a 5 2, a close 2",
		"lowest closes first": "pool 20 20, a 2 2, b 5 2, a close 5, b close 20",
		"lowest closes last":  "pool 20 20, a 5 5, b 2 2, a close 2, b close 20",
		"equal limits":        "pool 20 20, a 2 2, b 2 2, a close 2, b close 20",
		"result has no limit": "pool 20 20, a 2 2, b close 2, a close 20, c close 20",
		"result raises":       "pool 20 20, a 2 2, b 5 2, a 9 5, b close 9, a close 20",
		"owner raises":        "pool 20 20, a 2 2, b 3 2, pool 30 30, a close 30, b close 30",
		"owner lowers":        "pool 20 20, a 5 5, pool 3 3, a close 3",
		"owner removes":       "pool 20 20, a 5 5, pool 0 0, a close 0",
		"owner in between":    "pool 20 20, a 2 2, pool 9 9, b 4 4, a close 4, b close 9",
		"owner afterwards":    "pool 20 20, a 2 2, a close 20, pool 2 2, b 1 1, b close 2",
	} {
		t.Run(name, func(t *testing.T) {
			handles := map[string]*sql.DB{"pool": pool}
			for _, name := range []string{"a", "b", "c"} {
				handles[name] = openDoor(t, sqltx.New("bank_a", pool, sqltx.PostgreSQL))
			}
			for step := range strings.SplitSeq(steps, ", ") {
				words := strings.Fields(step)
				setLimitOrClose(t, handles[words[0]], words[1])
				if got := pool.Stats().MaxOpenConnections; strconv.Itoa(got) != words[2] {
					t.Fatalf("after %q, the pool has the limit %d", step, got)
				}
			}
		})
	}
}

func setLimitOrClose(t *testing.T, db *sql.DB, action string) {
	t.Helper()
	finish := db.Close
	if limit, err := strconv.Atoi(action); err == nil {
		db.SetMaxOpenConns(limit)
		finish = db.Ping
	}
	if err := finish(); err != nil {
		t.Fatal(err)
	}
}

// TestCloseRestoresThePoolsIdleLimit: database/sql lowers that limit with the other one.
func TestCloseRestoresThePoolsIdleLimit(t *testing.T) {
	b := newBank(t)
	pool := b.SQLPools[0]
	pool.SetMaxOpenConns(20)
	for _, idle := range []int{4, 0} {
		pool.SetMaxIdleConns(idle)
		opened := openDoor(t, b.SQLA)
		setLimitOrClose(t, opened, "1")
		setLimitOrClose(t, opened, "close")
		if got := pool.Stats().MaxOpenConnections; got != 20 {
			t.Fatalf("the pool has the limit %d", got) // The loop would wait indefinitely.
		}
		var conns []*sql.Conn
		for range 5 {
			conn, err := pool.Conn(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			conns = append(conns, conn)
		}
		for _, conn := range conns {
			if err := conn.Close(); err != nil {
				t.Error(err)
			}
		}
		if got := pool.Stats().Idle; got != idle {
			t.Errorf("the pool keeps %d idle connections, want %d", got, idle)
		}
	}
}
