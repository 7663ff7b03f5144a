//go:build integration || soak

package system

import (
	"context"
	"database/sql"
	"encoding/hex"
	"regexp"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

type mysqlSession struct {
	*sql.Conn
	t *testing.T
}

func connectMySQL(t *testing.T, s *mariahost.Server, account string) mysqlSession {
	t.Helper()
	db, err := sql.Open("mysql", s.DSN(account, "bank"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	c, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { xabranch.Discard(c) })
	return mysqlSession{c, t}
}

// want runs statements, of which the last one must end with an error of this number, or none.
func (c mysqlSession) want(number uint16, statements ...string) {
	c.t.Helper()
	for i, statement := range statements {
		_, err := c.ExecContext(context.Background(), statement)
		last := i == len(statements)-1
		if got := xabranch.Number(err); err != nil && got == 0 || last && got != number ||
			!last && got != 0 {
			c.t.Fatalf("%s: %v, want %d", statement, err, number)
		}
	}
}

// list is one column of a statement's answer.
func (c mysqlSession) list(statement string, column int) (values []string) {
	c.t.Helper()
	rows, err := c.QueryContext(context.Background(), statement)
	if err != nil {
		c.t.Fatalf("%s: %v", statement, err)
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		c.t.Fatal(err)
	}
	row, into := make([]sql.NullString, len(columns)), make([]any, len(columns))
	for i := range row {
		into[i] = &row[i]
	}
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			c.t.Fatal(err)
		}
		values = append(values, row[column].String)
	}
	if err := rows.Err(); err != nil {
		c.t.Fatalf("%s: %v", statement, err)
	}
	return values
}

// xaEvent is an event of the binary log about a branch whose name begins with a k.
var xaEvent = regexp.MustCompile(`^XA (PREPARE|COMMIT|ROLLBACK) X'(6b[0-9a-f]+)'`)

// readLoggedBranches returns the branches that the binary logs have committed, or left prepared.
func readLoggedBranches(root mysqlSession) (committed, prepared map[string]bool) {
	committed, prepared = map[string]bool{}, map[string]bool{}
	for _, file := range root.list("SHOW BINARY LOGS", 0) {
		for _, event := range root.list("SHOW BINLOG EVENTS IN '"+file+"'", 5) {
			found := xaEvent.FindStringSubmatch(event)
			if found == nil {
				continue
			}
			name, err := hex.DecodeString(found[2])
			if err != nil {
				root.t.Fatal(err)
			}
			key := string(name)
			switch found[1] {
			case "PREPARE":
				prepared[key] = true
			case "COMMIT":
				committed[key] = true
				delete(prepared, key)
			case "ROLLBACK":
				delete(prepared, key)
			}
		}
	}
	return committed, prepared
}

func setOf(values []string) map[string]bool {
	set := make(map[string]bool, len(values))
	for _, v := range values {
		set[v] = true
	}
	return set
}
