//go:build integration || soak

package pgjournal_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/service/pgjournal"
	"github.com/gavel-tx/gavel/txn"
)

// TestGrantsOfTheJournal: branches of a service belong to no role of the database, so that none has
// to be named to clients. What its own role may not write is no Yes; what it may not write any more
// when the branch is to commit waits; and both say what is to be run.
func TestGrantsOfTheJournal(t *testing.T) {
	admin := func(sql string) {
		t.Helper()
		if err := srv.Exec(t.Context(), "postgres", sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	admin(pgjournal.Schema("granted") + `; CREATE ROLE "the clerk" LOGIN;
		GRANT ALL ON granted, shelf, effects TO "the clerk"`)
	i, err := openShelf(t.Context(), "granted", "the%20clerk")
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := i.Close(); err != nil {
			t.Error(err)
		}
	}()
	d, err := i.Resource.Describe(t.Context())
	if err != nil || d.Owner != (txn.Owner{}) {
		t.Errorf("the owner is %+v, %v", d.Owner, err)
	}
	const grant = `GRANT SELECT, INSERT, UPDATE, DELETE ON "granted" TO "the clerk";`
	f := txn.Fence{Log: 7, Epoch: 1, LSN: 1}
	b := []participant.Branch{{Name: txn.Name{Log: f.Log, Seq: 1, Branch: 1}}}
	if err := i.Work(t.Context(), b[0].Name, 1, "granted"); err != nil {
		t.Fatal(err)
	}
	for _, right := range []string{"INSERT", "UPDATE"} {
		admin("REVOKE " + right + ` ON granted FROM "the clerk"`)
		votes, err := i.Resource.Prepare(t.Context(), f, b)
		if err == nil || !strings.HasSuffix(err.Error(), "run: "+grant) {
			t.Errorf("without %s: %+v, %v", right, votes, err)
		}
		admin(grant)
	}
	votes, err := i.Resource.Prepare(t.Context(), f, b)
	if err != nil || votes[0].Vote != txn.VoteYes {
		t.Fatalf("with the grant: %+v, %v", votes, err)
	}
	b[0].Evidence = votes[0].Evidence
	admin(`REVOKE ALL ON effects FROM "the clerk"`)
	found, err := i.Resource.Commit(t.Context(), f, b)
	if err != nil || found[0].Standing != txn.StandingUnknown ||
		!strings.Contains(found[0].Reason, "permission denied for table effects") {
		t.Errorf("without the right to commit: %+v, %v", found, err)
	}
	admin(fmt.Sprintf(`GRANT ALL ON effects TO %q`, "the clerk"))
	found, err = i.Resource.Commit(t.Context(), f, b)
	if err != nil || found[0].Standing != txn.StandingCommitted {
		t.Errorf("with it: %+v, %v", found, err)
	}
}

// TestOpenNamesTheGrant: a role without rights is refused with the statement that helps, nothing of
// the journal is made, and once that statement has run the journal opens.
func TestOpenNamesTheGrant(t *testing.T) {
	admin := func(sql string) {
		t.Helper()
		if err := srv.Exec(t.Context(), "postgres", sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	admin(`REVOKE CREATE ON SCHEMA public FROM PUBLIC; CREATE SCHEMA vault; CREATE SCHEMA attic; ` +
		pgjournal.Schema("attic.journal"))
	for _, c := range []struct{ role, setUp, table, grant string }{
		{"g1", "", "forbidden", `GRANT USAGE, CREATE ON SCHEMA "public" TO "g1";`},
		{"g2", "REVOKE USAGE ON SCHEMA public FROM PUBLIC", "forbidden",
			`GRANT USAGE, CREATE ON SCHEMA "public" TO "g2";`},
		{"g3", "", "vault.journal", `GRANT USAGE, CREATE ON SCHEMA "vault" TO "g3";`},
		{"g4", "", "attic.journal", `GRANT USAGE ON SCHEMA "attic" TO "g4"; ` +
			`GRANT SELECT, INSERT, UPDATE, DELETE ON "attic"."journal" TO "g4";`},
		{"g5", `GRANT USAGE ON SCHEMA attic TO g5`, "attic.journal",
			`GRANT SELECT, INSERT, UPDATE, DELETE ON "attic"."journal" TO "g5";`},
	} {
		t.Run(c.role, func(t *testing.T) {
			admin("CREATE ROLE " + c.role + " LOGIN; " + c.setUp)
			defer admin("GRANT USAGE ON SCHEMA public TO PUBLIC")
			pool := connect(t, c.role)
			_, err := pgjournal.Open(t.Context(), pool, c.table)
			if err == nil || !strings.HasSuffix(err.Error(), "; run: "+c.grant) {
				t.Fatalf("error %v, want it to end with %s", err, c.grant)
			}
			admin(`DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM pg_class
				WHERE relowner = '` + c.role + `'::regrole); END $$`)
			admin(c.grant)
			open(t, pool, c.table)
			admin("DROP TABLE IF EXISTS forbidden")
		})
	}
}
