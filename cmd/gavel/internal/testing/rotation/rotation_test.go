//go:build integration || soak

package rotation_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const owned = "&gavel_owner_role=gavel_owner"

func countPrepared(t *testing.T, banks ...string) int {
	t.Helper()
	return queryInt(t, "postgres", "SELECT count(*) FROM pg_prepared_xacts WHERE "+
		"gid LIKE 'gavel1.%' AND database = ANY ('{"+strings.Join(banks, ",")+"}')")
}

// start starts a serving command, whose output must have no password.
func start(t *testing.T, args ...string) *clitest.Server {
	t.Helper()
	s := clitest.Start(t, args...)
	t.Cleanup(func() {
		r := s.Stop(t)
		if wantNoSecret(t, r.Out+r.Err); t.Failed() {
			t.Logf("%s: %s", args[0], r.Err)
		}
	})
	return s
}

// awaitCheck waits until the line of /readyz that begins with prefix says something.
func awaitCheck(t *testing.T, s *clitest.Server, prefix, says string) {
	t.Helper()
	testmain.Await(t, "/readyz says "+prefix+" "+says, func() bool {
		_, rest, ok := strings.Cut(get(t, "http://"+s.HTTP+"/readyz?verbose"), prefix)
		line, _, _ := strings.Cut(rest, "\n[")
		return ok && strings.Contains(line, says)
	})
}

func dial(t *testing.T, s *clitest.Server) *client.Client {
	t.Helper()
	conn, err := remote.Dial(s.GRPC)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return client.New(conn)
}

// appDB is the application's way to a database, which needs no password.
func appDB(t *testing.T, resource, database string) *pgxtx.DB {
	t.Helper()
	pool, err := pgxpool.New(context.Background(), pg.DSN(database)+"&user=app")
	must(t, err)
	t.Cleanup(pool.Close)
	return pgxtx.New(resource, pool)
}

func insertAll(ctx context.Context, id int64, dbs ...*pgxtx.DB) error {
	for _, db := range dbs {
		if _, err := db.Exec(ctx, "INSERT INTO transfer VALUES ($1)", id); err != nil {
			return err
		}
	}
	return nil
}

// The password changes in the middle of a transaction, and the files follow later.
func TestBranchesAreFinishedWithTheNewPassword(t *testing.T) {
	bankA, bankB, gavel := newBank(t), newBank(t), newRole(t, "IN ROLE gavel_owner")
	sidecar := start(t, "participant", "--name", "b", "--data", t.TempDir(), "--postgres",
		gavel.url("", bankB)+owned+"&gavel_password_command=cat "+gavel.addFile(t, "%s"))
	c := start(t, "coordinator", "--data", clitest.Log(t), "--sweep", "100ms",
		"--resource", "a=file:"+gavel.addFile(t, gavel.url(":%s", bankA)+owned),
		"--resource", "b=grpc://"+sidecar.GRPC)
	awaitCheck(t, c, "[+]resource a", "")
	awaitCheck(t, c, "[+]resource b", "")
	app, a, b := dial(t, c), appDB(t, "a", bankA), appDB(t, "b", bankB)

	written, rotated, done := make(chan error, 1), make(chan struct{}), make(chan error, 1)
	go func() {
		done <- app.InTx(t.Context(), func(ctx context.Context) error {
			err := insertAll(ctx, 1, a, b)
			written <- err
			select {
			case <-rotated:
			case <-ctx.Done():
			}
			return err
		}, client.Timeout(5*time.Minute))
	}()
	select {
	case err := <-written:
		must(t, err)
	case err := <-done:
		t.Fatal(err)
	}
	gavel.changePassword(t)
	close(rotated)
	testmain.Await(t, "both branches are prepared", func() bool {
		return countPrepared(t, bankA, bankB) == 2
	})
	awaitCheck(t, c, "]resource a", "password authentication failed")
	awaitCheck(t, c, "]resource b", "password authentication failed")

	gavel.writeFiles(t)
	for _, bank := range []string{bankA, bankB} {
		testmain.Await(t, "the branch is committed with the new password", func() bool {
			return queryInt(t, bank, "SELECT count(*) FROM transfer") == 1
		})
	}
	must(t, <-done)
}
