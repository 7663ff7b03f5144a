package postgres_test

import (
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// Three sessions want a row of a prepared branch: one waits for the branch, the others for the
// session before them. The adapter's role sees what its own members run, and nothing else.
func TestWaitingSessions(t *testing.T) {
	admin := connect(t, srv, "postgres")
	admin.run("CREATE TABLE wanted (id int); INSERT INTO wanted VALUES (1), (2)")
	defer admin.run("DROP TABLE wanted")
	name, other := newName(), newName()
	admin.run(fmt.Sprintf("BEGIN; UPDATE wanted SET id = 3 WHERE id = 1; PREPARE TRANSACTION '%s'",
		name))
	admin.run(fmt.Sprintf("BEGIN; UPDATE wanted SET id = 4 WHERE id = 2; PREPARE TRANSACTION '%s'",
		other))
	const statement = "UPDATE wanted SET id = 5\n WHERE id = 1"
	done := make(chan error, 3)
	for range 3 {
		waiting := connect(t, srv, "postgres")
		go func() {
			_, err := waiting.Exec(t.Context(), statement).ReadAll()
			done <- err
		}()
	}
	await(t, "all sessions wait", func() bool {
		return admin.run("SELECT count(*) FROM pg_locks WHERE NOT granted") == "3"
	})
	r := openResource(t, config(srv))
	w, err := r.Waiting(t.Context(), []txn.Name{name})
	if err != nil || w.Total != 3 || len(w.Sessions) != 3 {
		t.Errorf("%+v, %v", w, err)
	}
	for _, s := range w.Sessions {
		if s.User != "postgres" || s.Statement != "<insufficient privilege>" || s.Session == "" {
			t.Errorf("without the right to see it: %+v", s)
		}
	}
	admin.run("GRANT pg_read_all_stats TO gavel")
	defer admin.run("REVOKE pg_read_all_stats FROM gavel")
	w, err = r.Waiting(t.Context(), []txn.Name{name})
	if err != nil || w.Total != 3 || w.Sessions[0].Statement != statement {
		t.Errorf("%+v, %v", w, err)
	}
	if w, err := r.Waiting(t.Context(), []txn.Name{other, newName()}); err != nil || w.Total != 0 {
		t.Errorf("nobody waits there: %+v, %v", w, err)
	}
	for _, n := range []txn.Name{name, other} {
		admin.run(fmt.Sprintf("ROLLBACK PREPARED '%s'", n))
	}
	for range 3 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestWaitForAnAdvisoryLockIsAttributed(t *testing.T) {
	admin, waiting := connect(t, srv, "postgres"), connect(t, srv, "postgres")
	names := []txn.Name{newName(), newName()}
	for key, name := range names {
		admin.run(fmt.Sprintf("BEGIN; SELECT pg_advisory_xact_lock(%d); PREPARE TRANSACTION '%s'",
			key, name))
	}
	done := make(chan error, 1)
	go func() {
		_, err := waiting.Exec(t.Context(), "SELECT pg_advisory_xact_lock(1)").ReadAll()
		done <- err
	}()
	await(t, "the session waits", func() bool {
		return admin.run("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1"
	})
	r := openResource(t, config(srv))
	for want, name := range names {
		if w, err := r.Waiting(t.Context(), []txn.Name{name}); err != nil || w.Total != want {
			t.Errorf("want %d sessions: %+v, %v", want, w, err)
		}
		admin.run(fmt.Sprintf("ROLLBACK PREPARED '%s'", name))
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}
