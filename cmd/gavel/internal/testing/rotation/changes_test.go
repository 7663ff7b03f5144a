//go:build integration || soak

package rotation_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/outbox"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// Vault makes a login for each lease, and drops it when the lease ends.
func TestNewUserReplacesADroppedOne(t *testing.T) {
	bankA, bankB, dir, permanent := newBank(t), newBank(t), t.TempDir(), newName("gavel")
	execSQL(t, "postgres", "CREATE ROLE "+permanent+" IN ROLE gavel_owner, pg_signal_backend")
	lease := func() *role {
		r := newRole(t, "IN ROLE "+permanent)
		execSQL(t, "postgres", "ALTER ROLE "+r.name+" SET role = "+permanent)
		writeFile(t, dir+"/a", r.url(":"+r.password, bankA)+owned)
		writeFile(t, dir+"/b", r.url(":"+r.password, bankB)+owned)
		return r
	}
	first := lease()
	c := start(t, "coordinator", "--data", clitest.Log(t), "--resource", "a=file:"+dir+"/a",
		"--resource", "b=file:"+dir+"/b", "--execute", "b="+pg.DSN(bankB)+"&user=app")
	a, b := appDB(t, "a", bankA), appDB(t, "b", bankB)
	l := startLoad(t, dial(t, c), func(ctx context.Context, id int64) error {
		return insertAll(ctx, id, a, b)
	})
	l.awaitCommits(t)
	lease()
	first.changePassword(t)
	execSQL(t, "postgres", "DROP ROLE "+first.name)
	l.awaitCommits(t)
	l.stop()
	testmain.Await(t, "nothing is in doubt", func() bool {
		return countPrepared(t, bankA, bankB) == 0
	})
	const sum = "SELECT sum(id) FROM transfer"
	if x, y := queryInt(t, bankA, sum), queryInt(t, bankB, sum); x != y {
		t.Errorf("the sums are %d and %d", x, y)
	}
	execSQL(t, "postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "+
		"WHERE application_name = 'gavel sql'")
	testmain.Await(t, "a new session for SQL is admitted", func() bool {
		return clitest.Run(t, "exec", "--coordinator", c.GRPC, "b", "SELECT 1").Code == exit.OK
	})
}

func TestFileWithAnotherDatabaseIsRefused(t *testing.T) {
	bank, other, gavel := newBank(t), newBank(t), newRole(t, "IN ROLE gavel_owner")
	for _, name := range []string{bank, other} {
		execSQL(t, name, strings.Join(pgbranch.OutboxSchema(gavel.name, "app"), ";"))
	}
	const put = "INSERT INTO gavel.message (topic, payload) VALUES ('t', current_database()::bytea)"
	execSQL(t, bank, put)
	execSQL(t, other, put)
	messages, broker := startReceiver(t)
	path := gavel.addFile(t, gavel.url(":%s", bank)+owned)
	c := start(t, "coordinator", "--data", clitest.Log(t), "--sweep", "100ms",
		"--resource", "a=file:"+path, "--publish", "*="+broker)
	awaitCheck(t, c, "[+]resource a", "")
	testmain.Await(t, "the first message arrives", func() bool { return messages.has(bank) })

	gavel.files[path] = gavel.url(":%s", other) + owned
	gavel.changePassword(t)
	gavel.writeFiles(t)
	awaitCheck(t, c, "]resource a", "registered")
	testmain.Await(t, "the relay refuses the database", func() bool {
		if messages.has(other) {
			t.Fatal("a message of another database was sent")
		}
		return strings.Contains(c.Log(), "is another database than")
	})

	gavel.files[path] = gavel.url(":%s", bank) + owned
	gavel.writeFiles(t)
	awaitCheck(t, c, "[+]resource a", "")
}

func TestEmbeddedRelayTakesAFunction(t *testing.T) {
	bank, gavel := newBank(t), newRole(t, "")
	execSQL(t, bank, strings.Join(pgbranch.OutboxSchema(gavel.name, "app"), ";"))
	execSQL(t, bank, "INSERT INTO gavel.message (topic, payload) VALUES ('t', 'paid')")
	messages, broker := startReceiver(t)
	var calls atomic.Int64
	relay, err := outbox.Start(outbox.Config{Resources: map[string]string{"a": gavel.url("", bank)},
		Publish: map[string]string{"*": broker}, Logger: slog.New(slog.DiscardHandler),
		Credentials: map[string]login.Func{"a": func(context.Context) (login.Credentials, error) {
			if calls.Add(1) == 1 {
				return login.Credentials{}, errors.New("the store of secrets is down")
			}
			return login.Credentials{Password: gavel.password}, nil
		}}})
	must(t, err)
	defer relay.Close()
	testmain.Await(t, "the message arrives", func() bool { return messages.has("paid") })
}

func TestDoctorNamesTheCause(t *testing.T) {
	bank, gavel := newBank(t), newRole(t, "IN ROLE gavel_owner")
	token := "&gavel_password_command=echo " + planted
	bare, nowhere := gavel.url("", bank), testmain.RefusingAddr(t)
	cleartext := "mysql://gavel@" + nowhere + "/m?allowCleartextPasswords=true"
	for url, says := range map[string]string{
		bare + "&gavel_password_command=false " + planted: "false has failed",
		bare + "&gavel_password_file=/nonexistent":        "read the password file",
		bare + token:                         "password authentication",
		cleartext + token:                    "without encryption",
		cleartext + "&tls=preferred" + token: "without encryption",
		cleartext + "&tls=true" + token:      "mysql: connect: dial tcp",
	} {
		r := clitest.Run(t, "doctor", "--coordinator", nowhere, "--http", nowhere,
			"--resource", "a="+url)
		if text := strings.Join(strings.Fields(r.Out+r.Err), " "); r.Code == exit.OK ||
			!strings.Contains(text, says) {
			t.Errorf("%s: exit code %d: %s", url, r.Code, text)
		}
		wantNoSecret(t, r.Out+r.Err)
	}
}

func TestLogTakesEachFormOfPassword(t *testing.T) {
	logDB, keeper := newBank(t), newRole(t, "")
	execSQL(t, logDB, "GRANT CREATE ON DATABASE "+logDB+" TO "+keeper.name)
	url, file := keeper.url("", logDB), keeper.addFile(t, "%s")
	withCommand := url + "&gavel_password_command=cat " + file
	if _, err := logstore.Parse(withCommand); err == nil {
		t.Error("a place, which is printed and stored, may have a command")
	}
	byCommand := "file:" + writeFile(t, filepath.Join(t.TempDir(), "url"), withCommand)
	clitest.Run(t, "log", "init", byCommand).Want(t, exit.OK)
	for _, text := range []string{byCommand, url + "&password=file:" + file,
		url + "&gavel_password_file=" + file} {
		at, err := logstore.Parse(text)
		must(t, err)
		s, err := place.Connect(t.Context(), nil, at)
		must(t, err)
		t.Cleanup(func() { _ = s.Close() })
		isReadable := func() bool {
			_, err := s.Tip(t.Context())
			return err == nil
		}
		testmain.Await(t, "the log is read", isReadable)
		keeper.changePassword(t)
		keeper.writeFiles(t)
		testmain.Await(t, "the log is read with the new password", isReadable)
		location, err := s.PrepareTarget()
		must(t, err)
		if where := location + s.AsidePlace("x"); strings.Contains(where, "command") {
			t.Errorf("the command can be stored: %s", where)
		}
	}
}
