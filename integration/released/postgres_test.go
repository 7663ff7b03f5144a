//go:build integration || soak

package released

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/participant/service/pgjournal"
	"github.com/gavel-tx/gavel/txn"
)

type postgresServer struct {
	*pghost.Server

	installation pghost.Installation
}

// startPostgres starts a server with the roles that README names, which ends after all tests.
func startPostgres(s *testmain.Shared) (p postgresServer, err error) {
	if p.installation, err = pghost.Ensure(s.Context(), os.Stderr); err != nil {
		return p, err
	}
	p.Server, err = p.installation.Start(s.Context(), pghost.Config{Name: "released"})
	if err != nil {
		return p, err
	}
	s.Cleanup(func() error { return p.Stop(s.Context()) })
	return p, p.Exec(s.Context(), "postgres", `CREATE ROLE gavel_owner NOLOGIN;
		CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN; GRANT gavel_owner TO app, gavel`)
}

func sharedPostgres(t *testing.T) (*pghost.Server, pghost.Installation) {
	t.Helper()
	p, err := shared.postgres()
	must(t, err)
	return p.Server, p.installation
}

// newDatabase creates a database in the shared server, runs some SQL there, and returns its
// address.
func newDatabase(t *testing.T, sql string) (dsn string) {
	t.Helper()
	server, _ := sharedPostgres(t)
	name := "db_" + strings.ToLower(rand.Text())
	must(t, server.CreateDatabase(t.Context(), name))
	if sql != "" {
		must(t, server.Exec(t.Context(), name, sql))
	}
	return server.DSN(name)
}

// dumpPostgres returns the SQL that makes a database again.
func dumpPostgres(t *testing.T, dsn string) string {
	t.Helper()
	_, inst := sharedPostgres(t)
	return statements(output(t, root, 0, filepath.Join(inst.BinDir, "pg_dump"), "--inserts",
		"--no-owner", "--dbname", dsn))
}

// Transactions whose decision was left to the database.
const (
	marked = txn.Seq(30) // its client has committed, with a marker
	never  = txn.Seq(31) // a coordinator has ruled its commit out
)

const journalTable = "gavel_journal"

// TestStoredPostgres: a database that a release has set up goes on working, and the journal of a
// service and the markers in it are understood.
func TestStoredPostgres(t *testing.T) {
	stored{
		file: "postgres.sql",
		make: func(t *testing.T) string {
			dsn := newDatabase(t, "")
			connect(t, dsn, func(ctx context.Context, pool *pgxpool.Pool) {
				for _, statement := range pgbranch.MarkerSchema("gavel", "app") {
					if _, err := pool.Exec(ctx, statement); err != nil {
						t.Fatal(err)
					}
				}
				mark(t, pool, dsn)
				journal, err := pgjournal.Open(ctx, pool, journalTable)
				must(t, err)
				r := work(t, journal)
				keep(t, pool, leave(t, r))
				must(t, r.Close())
			})
			return dumpPostgres(t, dsn)
		},
		tell: func(t *testing.T, store string) string {
			var told string
			dsn := newDatabase(t, store)
			connect(t, dsn, func(ctx context.Context, pool *pgxpool.Pool) {
				told = decisions(t, dsn)
				var votes []byte
				err := pool.QueryRow(ctx, "SELECT votes FROM votes").Scan(&votes)
				must(t, err)
				journal, err := pgjournal.Open(ctx, pool, journalTable)
				must(t, err)
				told += goOn(t, journal, votes)
			})
			return told
		},
	}.check(t)
}

// statements are the SQL of a dump without what depends on the version of the server.
func statements(dump string) string {
	var b strings.Builder
	for line := range strings.Lines(dump) {
		// Functions come before the tables that they use.
		setting := strings.HasPrefix(line, "SET ") && !strings.Contains(line, "function_bodies") ||
			strings.HasPrefix(line, "SELECT pg_catalog.set_config")
		if !setting && !strings.HasPrefix(line, `\`) && !strings.HasPrefix(line, "--") &&
			strings.TrimSpace(line) != "" {
			b.WriteString(line)
		}
	}
	return b.String()
}

// connect has a pool of connections for a while.
func connect(t *testing.T, dsn string, do func(context.Context, *pgxpool.Pool)) {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), dsn)
	must(t, err)
	defer pool.Close()
	do(t.Context(), pool)
}

// keep stores the votes beside the journal: the journal itself has no need of them.
func keep(t *testing.T, pool *pgxpool.Pool, votes []byte) {
	t.Helper()
	_, err := pool.Exec(t.Context(), "CREATE TABLE votes (votes bytea)")
	if err == nil {
		_, err = pool.Exec(t.Context(), "INSERT INTO votes VALUES ($1)", votes)
	}
	must(t, err)
}

// mark leaves a marker of a commit, and one that rules a commit out.
func mark(t *testing.T, pool *pgxpool.Pool, dsn string) {
	t.Helper()
	c, err := pool.Acquire(t.Context())
	must(t, err)
	defer c.Release()
	if _, err := c.Exec(t.Context(), "BEGIN"); err != nil {
		t.Fatal(err)
	}
	others := []txn.BranchVote{{Branch: 2, Vote: txn.VoteYes, Evidence: at(marked, 2)}}
	v := pgbranch.Decide(t.Context(), c.Conn().PgConn(), id(marked),
		txn.AppendDecision(nil, others), pgbranch.PrepareOptions{})
	if v.Vote != txn.VoteCommitted {
		t.Fatalf("%+v", v)
	}
	decide(t, dsn, never)
}

// decide asks a database how a transaction ends.
func decide(t *testing.T, dsn string, seq txn.Seq) participant.Finding {
	t.Helper()
	r, err := postgres.Open(t.Context(), postgres.Config{Name: "bank_a", DSN: dsn + "&user=gavel"})
	must(t, err)
	defer r.Close()
	delegate := participant.Branch{Name: txn.NameOf(id(seq), 1)}
	found, err := r.Decide(t.Context(), fence(), []participant.Branch{delegate})
	must(t, err)
	return found[0]
}

// decisions asks for the transactions that have markers, and for one that gets its own now.
func decisions(t *testing.T, dsn string) string {
	t.Helper()
	var b strings.Builder
	for _, seq := range []txn.Seq{marked, never, never + 1} {
		b.WriteString(formatFinding(seq, decide(t, dsn, seq)))
	}
	return b.String()
}

func formatFinding(seq txn.Seq, found participant.Finding) string {
	var b strings.Builder
	fmt.Fprintf(&b, "transaction %d = %s", seq, found.Standing)
	for _, v := range found.Votes {
		fmt.Fprintf(&b, ", branch %d %s, number %d", v.Branch, v.Vote, v.Evidence.XID)
	}
	return b.String() + "\n"
}
