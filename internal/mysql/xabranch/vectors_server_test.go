//go:build integration || soak

package xabranch

import (
	"context"
	"database/sql"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// TestServersConfirmTheVectors runs each text in a transaction. The clients may refuse only the
// texts that end it, and may trust only the texts that do not.
func TestServersConfirmTheVectors(t *testing.T) {
	t.Parallel()
	chosen, err := testdb.FindMariaDB()
	if err != nil {
		t.Fatal(err)
	}
	servers := map[string]mariahost.Installation{"mysql": chosen}
	if !chosen.MySQL() {
		servers["mariadb"] = chosen
		servers["mysql"] = mariahost.Installation{
			Server: testmain.Tool(t, "mysql-8.4") + "/bin/mysqld"}
	}
	for server, programs := range servers {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			db := startVectorServer(t, programs)
			for _, v := range loadVectors(t, server) {
				want := v.Effect == "ENDS" || v.Effect == "XA" || v.Ends
				if got := endsTransaction(t, db, v); got != want {
					t.Errorf("%q ends the transaction: %v, want %v", v.Text, got, want)
				}
			}
		})
	}
}

// startVectorServer starts a private server, because some texts change its settings.
func startVectorServer(t *testing.T, programs mariahost.Installation) *sql.DB {
	s, err := programs.Start(t.Context(), mariahost.Config{Name: "vectors"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.Kill()
		if err := s.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := s.Exec(t.Context(), "CREATE DATABASE vectors",
		"CREATE TABLE vectors.t (n INT, autocommit INT)", "CREATE TABLE vectors.work (n INT)",
		"CREATE PROCEDURE vectors.harmless() DO 1",
		"CREATE PROCEDURE vectors.commits() COMMIT"); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("mysql", s.DSN("root", "vectors")+"?multiStatements=true")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// endsTransaction runs a text in a new session. The text may fail, but not for its syntax.
func endsTransaction(t *testing.T, db *sql.DB, v vector) bool {
	const syntaxError = 1064
	ctx := t.Context()
	conn, err := db.Conn(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer Discard(conn)
	begin := "SET autocommit = 0"
	if v.Effect == "XA" {
		begin = "XA START 'x'"
		defer func() {
			if err := exec(ctx, conn, "XA ROLLBACK 'x'"); err != nil {
				t.Errorf("roll back after %q: %v", v.Text, err)
			}
		}()
	}
	if err := exec(ctx, conn, begin+"; "+branchsql.SetGuard+
		"; INSERT INTO work VALUES (1); SAVEPOINT a"); err != nil {
		t.Fatal(err)
	}
	if err := exec(ctx, conn, v.Text); Number(err) == syntaxError || Broken(err) {
		t.Errorf("%q: %v", v.Text, err)
	}
	// MariaDB accepts the savepoint of an ended XA branch, but no work.
	err = exec(ctx, conn, branchsql.CheckGuard+"; INSERT INTO work VALUES (2)")
	if err != nil && Number(err) != numNoSavepoint && Number(err) != numWrongState {
		t.Fatalf("check the guard after %q: %v", v.Text, err)
	}
	return err != nil
}
