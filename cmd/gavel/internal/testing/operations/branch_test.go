//go:build integration || soak

package operations_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// doneSchema has a row for each transaction that has committed.
const doneSchema = "CREATE TABLE done (name varchar(40) PRIMARY KEY)"

func insertDone(name string) string { return "INSERT INTO done VALUES ('" + name + "')" }

// countRows adds up the rows of a table expression in all databases.
func countRows(t *testing.T, r *rig.Rig, from string) (n int) {
	t.Helper()
	for _, d := range r.Databases {
		n += rig.Value[int](t, d, "SELECT count(*) FROM "+from)
	}
	return n
}

func countPrepared(t *testing.T, databases ...*rig.Database) (n int) {
	t.Helper()
	for _, d := range databases {
		names, err := d.ListPrepared(t.Context())
		rig.Must(t, err)
		n += len(names)
	}
	return n
}

// beginAtAll begins a transaction at all databases, as soon as they are registered.
func beginAtAll(t *testing.T, r *rig.Rig, c rig.Coordinator) (begun txn.Begun) {
	t.Helper()
	testmain.Await(t, "the resources are registered", func() bool {
		var err error
		begun, err = c.Begin(t.Context(), txn.BeginRequest{Label: "order 42",
			Resources: r.Names(), Timeout: 5 * time.Minute})
		return err == nil
	})
	return begun
}

func connectPostgres(t *testing.T, url string) *pgconn.PgConn {
	t.Helper()
	conn, err := pgconn.Connect(t.Context(), url)
	rig.Must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // The server may be gone.
	return conn
}

// openBranch runs SQL in a new PostgreSQL transaction, and leaves it open.
func openBranch(t *testing.T, url string, id txn.ID, work string) *pgconn.PgConn {
	t.Helper()
	conn := connectPostgres(t, url)
	rig.Must(t, pgbranch.Begin(t.Context(), conn, pgbranch.BeginOptions{ID: id}))
	rig.Must(t, conn.Exec(t.Context(), work).Close())
	return conn
}

// prepareBranch runs SQL in a branch as the application, and prepares the branch.
func prepareBranch(t *testing.T, d *rig.Database, name txn.Name, work string) txn.BranchVote {
	t.Helper()
	vote := txn.BranchVote{Branch: name.Branch, Preparing: time.Millisecond}
	if d.MariaDB == nil {
		v := pgbranch.Prepare(t.Context(), openBranch(t, d.AppURL(), name.ID(), work), name,
			pgbranch.PrepareOptions{Owner: txn.Owner{Role: rig.OwnerRole}})
		vote.Vote, vote.Evidence, vote.Reason = v.Vote, v.Evidence, v.Reason
	} else {
		conn, err := d.SQL.Conn(t.Context())
		rig.Must(t, err)
		defer conn.Close()
		b, err := xabranch.Begin(t.Context(), conn, name, xabranch.BeginOptions{})
		rig.Must(t, err)
		_, err = b.Exec(t.Context(), work)
		rig.Must(t, err)
		v := b.Prepare(t.Context(), xabranch.PrepareOptions{})
		vote.Vote, vote.Evidence, vote.Reason = v.Vote, v.Evidence, v.Reason
	}
	if vote.Vote != txn.VoteYes {
		t.Fatalf("%s votes %s: %s", d.Name, vote.Vote, vote.Reason)
	}
	return vote
}

// prepareAtAll begins a transaction, and prepares it with the same SQL at all databases.
func prepareAtAll(t *testing.T, r *rig.Rig, c rig.Coordinator, work string) txn.CommitRequest {
	t.Helper()
	begun := beginAtAll(t, r, c)
	request := txn.CommitRequest{ID: begun.ID, Ack: txn.AckDecided}
	for i, b := range begun.Branches {
		request.Votes = append(request.Votes, prepareBranch(t, r.Databases[i], b.Name, work))
	}
	return request
}
