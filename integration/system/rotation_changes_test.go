//go:build integration || soak

package system

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/outbox"
	"github.com/gavel-tx/gavel/participant/login"
)

// Vault makes a login for each lease, and drops it when the lease ends.
func TestNewUserReplacesADroppedOne(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	dir, permanent := t.TempDir(), newName("gavel")
	execSQL(t, b, "CREATE ROLE "+permanent+" IN ROLE gavel, pg_signal_backend")
	lease := func() *rotatingLogin {
		r := newLogin(t, a, "IN ROLE "+permanent)
		execSQL(t, b, "ALTER ROLE "+r.name+" SET role = "+permanent)
		writeFile(t, dir+"/a", r.url(":"+r.password, a)+ownerParameter)
		writeFile(t, dir+"/b", r.url(":"+r.password, b)+ownerParameter)
		return r
	}
	first := lease()
	c := startWithSecrets(t, r, "coordinator", "--data", r.Log, "--resource", "a=file:"+dir+"/a",
		"--resource", "b=file:"+dir+"/b", "--execute", "b="+b.FlagURL(rig.AppRole))
	conn := dialCoordinator(t, c)
	load := r.StartLoad(t.Context(), client.New(conn), 4)
	must(t, r.Ledger.AwaitCommits(t.Context(), 20))
	lease()
	first.changePassword(t)
	execSQL(t, b, "DROP ROLE "+first.name)
	must(t, r.Ledger.AwaitCommits(t.Context(), 20))
	load.Stop()
	auditAfterRotation(t, r, conn)
	execSQL(t, b, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "+
		"WHERE application_name = 'gavel sql' AND datname = current_database()")
	testmain.Await(t, "a new session for SQL is admitted", func() bool {
		return runGavel(t, "exec", "--coordinator", c.GRPC, "b", "SELECT 1").code == 0
	})
}

func TestFileWithAnotherDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	r, bank := newBank(t)
	_, other := newBank(t)
	gavel := newLogin(t, bank, "IN ROLE gavel")
	const put = "INSERT INTO gavel.message (topic, payload) VALUES ('t', current_database()::bytea)"
	execSQL(t, bank, put)
	execSQL(t, other, put)
	messages, broker := startReceiver(t)
	path := gavel.addFile(t, gavel.url(":%s", bank)+ownerParameter)
	c := startWithSecrets(t, r, "coordinator", "--data", r.Log, "--sweep", "100ms",
		"--resource", "a=file:"+path, "--publish", "*="+broker)
	awaitCheck(t, c, "[+]resource a", "")
	testmain.Await(t, "the first message arrives",
		func() bool { return messages.has(bank.Database) })

	gavel.files[path] = gavel.url(":%s", other) + ownerParameter
	gavel.changePassword(t)
	gavel.writeFiles(t)
	awaitCheck(t, c, "]resource a", "registered")
	testmain.Await(t, "the relay refuses the database", func() bool {
		if messages.has(other.Database) {
			t.Fatal("a message of another database was sent")
		}
		return strings.Contains(c.Current().Output(), "is another database than")
	})

	gavel.files[path] = gavel.url(":%s", bank) + ownerParameter
	gavel.writeFiles(t)
	awaitCheck(t, c, "[+]resource a", "")
}

func TestEmbeddedRelayTakesAFunction(t *testing.T) {
	t.Parallel()
	_, bank := newBank(t)
	gavel := newLogin(t, bank, "IN ROLE gavel")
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
	t.Parallel()
	_, bank := newBank(t)
	gavel := newLogin(t, bank, "IN ROLE gavel")
	token := "&gavel_password_command=echo " + planted
	bare, nowhere := gavel.url("", bank), testmain.RefusingAddr(t)
	missing := t.TempDir() + "/missing"
	cleartext := "mysql://gavel@" + nowhere + "/m?allowCleartextPasswords=true"
	for url, says := range map[string]string{
		bare + "&gavel_password_command=false " + planted: "false has failed",
		bare + "&gavel_password_file=" + missing:          "read the password file",
		bare + token:                                      "password authentication",
		cleartext + token:                                 "without encryption",
		cleartext + "&tls=preferred" + token:              "without encryption",
		cleartext + "&tls=true" + token:                   "mysql: connect: dial tcp",
	} {
		r := runGavel(t, "doctor", "--coordinator", nowhere, "--http", nowhere,
			"--resource", "a="+url)
		if text := r.joinLines(); r.code == 0 ||
			!strings.Contains(text, says) {
			t.Errorf("%s: exit code %d: %s", url, r.code, text)
		}
		wantNoSecret(t, r.out+r.err)
	}
}

func TestLogTakesEachFormOfPassword(t *testing.T) {
	t.Parallel()
	_, logDB := newBank(t)
	execSQL(t, logDB, "DROP SCHEMA gavel CASCADE") // The role of the log creates it.
	keeper := newLogin(t, logDB, "")
	execSQL(t, logDB, "GRANT CREATE ON DATABASE "+logDB.Database+" TO "+keeper.name)
	url, file := keeper.url("", logDB), keeper.addFile(t, "%s")
	withCommand := url + "&gavel_password_command=cat " + file
	if _, err := logstore.Parse(withCommand); err == nil {
		t.Error("a place, which is printed and stored, may have a command")
	}
	byCommand := "file:" + writeFile(t, filepath.Join(t.TempDir(), "url"), withCommand)
	runGavel(t, "log", "init", byCommand).wantOK(t)
	for _, text := range []string{byCommand, url + "&password=file:" + file,
		url + "&gavel_password_file=" + file} {
		at, err := logstore.Parse(text)
		must(t, err)
		s, err := logstore.Connect(t.Context(), at, logstore.Options{FailFast: true})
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
