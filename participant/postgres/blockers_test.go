package postgres_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// Sessions show whose they are by a tag, and prepared branches by their name. One that belongs to
// no transaction only passes on what it waits for itself.
func TestBlockers(t *testing.T) { checkBlockers(t, pgbranch.TagSQL) }

func TestBlockersWithApplicationNames(t *testing.T) {
	checkBlockers(t, func(id txn.ID) string {
		return fmt.Sprintf("SET LOCAL application_name = 'gavel %s'", id)
	})
}

func checkBlockers(t *testing.T, tagSQL func(txn.ID) string) {
	admin := connect(t, srv, "postgres")
	admin.run("CREATE TABLE wanted (id int); INSERT INTO wanted VALUES (1), (2)")
	defer admin.run("DROP TABLE wanted")
	begin := func(id txn.ID) *session {
		s := connect(t, srv, "postgres")
		tag := ""
		if !id.IsZero() {
			tag = tagSQL(id)
		}
		s.run("BEGIN;" + tag)
		return s
	}
	holder, prepared := newName(), newName()
	holding := begin(holder.ID())
	holding.run("UPDATE wanted SET id = 3 WHERE id = 1")
	begin(txn.ID{}).run(fmt.Sprintf("UPDATE wanted SET id = 4 WHERE id = 2; "+
		"PREPARE TRANSACTION '%s'", prepared))
	done := make(chan error, 4)
	waiting := 0
	wait := func(id txn.ID, row int) txn.LockWait {
		s := begin(id)
		pid := s.PID()
		go func() {
			done <- s.try(fmt.Sprintf("UPDATE wanted SET id = 5 WHERE id = %d; ROLLBACK", row))
		}()
		waiting++
		await(t, "the session waits", func() bool {
			return admin.run("SELECT count(DISTINCT pid) FROM pg_locks WHERE NOT granted") ==
				fmt.Sprint(waiting)
		})
		return txn.LockWait{ID: id, Sessions: []txn.LockSession{{Session: pid}}}
	}
	next, last, other := newName(), newName(), newName()
	waits := []txn.LockWait{wait(next.ID(), 1)}
	wait(txn.ID{}, 1)
	waits = append(waits, wait(last.ID(), 1), wait(other.ID(), 2), txn.LockWait{ID: last.ID()},
		txn.LockWait{ID: holder.ID()})

	got, err := openResource(t, config(srv)).Blockers(t.Context(), waits, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range [][]txn.ID{{holder.ID()}, {next.ID(), holder.ID()}, {prepared.ID()},
		{next.ID(), holder.ID()}, nil} {
		var ids []txn.ID
		for _, h := range got[i].Holders {
			ids = append(ids, h.ID)
		}
		// A client may have given the number of any session, and learns nothing of it.
		described := strings.HasPrefix(got[i].Lock, "row (0,1) of ")
		if !slices.Equal(ids, want) || described != (i == 3) {
			t.Errorf("%d waits for %q, which %v hold, want %v", i, got[i].Lock, ids, want)
		}
	}
	admin.run(fmt.Sprintf("ROLLBACK PREPARED '%s'", prepared))
	holding.run("ROLLBACK")
	for range waiting {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
