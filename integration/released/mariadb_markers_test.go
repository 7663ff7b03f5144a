//go:build integration || soak

package released

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/txn"
)

// TestStoredMariaDBMarkers: a database that a release has made a delegate stays a delegate, and its
// markers still decide their transactions.
func TestStoredMariaDBMarkers(t *testing.T) {
	server := startMariaDB(t)
	stored{
		file: "mariadb-markers.sql",
		make: func(t *testing.T) string {
			resetMariaDB(t, server, append(append(xabranch.Schema(), "CREATE DATABASE bank"),
				xabranch.MarkerSchema("bank")...))
			db, r := openMariaDB(t, server), speakFor(t, server)
			defer r.Close()
			if got := commitWithMarker(t, db, marked); got != txn.VoteCommitted.String() {
				t.Fatal(got)
			}
			describeDecision(t, r, never)
			return dumpMariaDB(t, db)
		},
		tell: func(t *testing.T, store string) string {
			resetMariaDB(t, server, strings.Split(strings.TrimSuffix(store, ";\n"), ";\n"))
			db, r := openMariaDB(t, server), speakFor(t, server)
			defer r.Close()
			return fmt.Sprintf("a late client = %s\na new client = %s\n",
				commitWithMarker(t, db, never), commitWithMarker(t, db, never+1)) +
				describeDecision(t, r, marked) + describeDecision(t, r, never)
		},
		damage: []planted{{"'delegate.", "'other.", "a new client"}},
	}.check(t)
}

// commitWithMarker does what a client does at a delegate, and returns the client's vote.
func commitWithMarker(t *testing.T, db *sql.DB, seq txn.Seq) string {
	t.Helper()
	ctx := t.Context()
	c, err := db.Conn(ctx)
	must(t, err)
	defer xabranch.Discard(c)
	d, err := xabranch.BeginDelegate(ctx, c, xabranch.BeginOptions{Cache: &xabranch.Cache{}},
		func() bool { return true })
	must(t, err)
	if d == nil {
		return "uses XA"
	}
	must(t, d.Lock(ctx, txn.NameOf(id(seq), 1), time.Minute))
	v := d.WriteRow(ctx, xabranch.PrepareOptions{})
	if v.Vote != txn.VoteYes {
		t.Fatalf("%+v", v)
	}
	others := []txn.BranchVote{{Branch: 2, Vote: txn.VoteYes, Evidence: at(seq, 2)}}
	return d.Decide(ctx, id(seq), v.Evidence, txn.AppendDecision(nil, others)).Vote.String()
}

func describeDecision(t *testing.T, r *mysql.Resource, seq txn.Seq) string {
	t.Helper()
	found, err := r.Decide(t.Context(), fence(),
		[]participant.Branch{{Name: txn.NameOf(id(seq), 1)}})
	must(t, err)
	return formatFinding(seq, found[0])
}
