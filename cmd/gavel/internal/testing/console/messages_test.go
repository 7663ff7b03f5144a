//go:build integration || soak

package console_test

import (
	"crypto/sha256"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const (
	messages = "/console/messages"
	retry    = messages + "/retry"
	drop     = messages + "/drop"
)

// TestMessagesPage runs coordinators on the databases of one server.
func TestMessagesPage(t *testing.T) {
	srv := testdb.StartPostgres(t, pghost.Config{})
	for name, test := range map[string]func(*testing.T, *pghost.Server){
		"each resource has its own state":       testOutboxStates,
		"acts change dead messages, on record":  testMessageActs,
		"commands can be pasted":                testMessageCommands,
		"another process sends what is retried": testOtherRelay,
		"only operators act":                    testMessageRights,
		"a standby leads to the owner":          testStandbyRefuses,
	} {
		t.Run(name, func(t *testing.T) { test(t, srv) })
	}
}

func startCoordinator(t *testing.T, flags ...string) *clitest.Server {
	t.Helper()
	return clitest.Start(t, append([]string{"coordinator", "--data", clitest.Log(t)}, flags...)...)
}

var hiddenField = regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`)

// confirm opens the page of an act, and returns its form with a reason.
func (v visitor) confirm(path, resource string, id int, texts ...string) url.Values {
	v.t.Helper()
	r := v.await(fmt.Sprintf("%s?resource=%s&id=%d", path, resource, id),
		append(texts, "Nothing has happened yet")...)
	form := url.Values{"reason": {"the consumer is fixed"}, "operator": {"ann"}}
	for _, field := range hiddenField.FindAllStringSubmatch(r.body, -1) {
		form.Set(field[1], html.UnescapeString(field[2]))
	}
	return form
}

func testOutboxStates(t *testing.T, srv *pghost.Server) {
	testdb.Exec(t, srv, "postgres", "CREATE DATABASE plain")
	denied, locked := makeOutbox(t, srv, "denied"), makeOutbox(t, srv, "locked")
	testdb.Exec(t, srv, "denied", "REVOKE ALL ON gavel.message FROM gavel")
	t.Setenv("DOWN", "postgres://gavel:hush@"+testmain.RefusingAddr(t)+"/bank?sslmode=disable")
	s := startCoordinator(t, "--resource", makeOutbox(t, srv, "orders"), "--resource", denied,
		"--resource", locked, "--resource", "plain="+clitest.URLAs(srv, "gavel", "plain"),
		"--resource", "down=env:DOWN", "--resource", "store=kv:"+t.TempDir(),
		"--resource", "far=grpc://"+testmain.RefusingAddr(t))
	v := visitor{t: t, addr: s.HTTP}
	v.await(messages, "orders 4 dead 2 waiting No process sends the messages",
		"paid 1 3 days 1 3", "shipped 0 – 0 1", "1 in paid key "+markup, "no route to "+markup,
		"denied not known The coordinator's role may not read",
		"down not known The outbox cannot be read",
		"gavel init outbox --resource denied=env:ADMIN_URL --role gavel --apply",
		"far not known This resource is behind a sidecar",
		"gavel outbox ls --resource far=env:OUTBOX_URL_FAR",
		"Not set up for messages: plain.", "PostgreSQL database: store.")
	failed := v.await(drop+"?resource=down&id=1", "No answer", "nothing was changed")
	if !strings.Contains(failed.body, " data-refresh") {
		t.Error("a form that could not be read does not ask again")
	}
	for _, name := range []string{"far", "store", "none"} {
		v.await(drop+"?id=1&resource="+name, "must be a PostgreSQL database of this coordinator")
	}

	migration, err := pgx.Connect(t.Context(), srv.DSN("locked"))
	if err != nil {
		t.Fatal(err)
	}
	defer migration.Close(t.Context())
	if _, err := migration.Exec(t.Context(), "BEGIN; LOCK gavel.message"); err != nil {
		t.Fatal(err)
	}
	v.await(messages, "locked not known The outbox cannot be read", "orders 4 dead")
}

func testMessageActs(t *testing.T, srv *pghost.Server) {
	s := startCoordinator(t, "--resource", makeOutbox(t, srv, "acts"))
	v := visitor{t: t, addr: s.HTTP}
	form := v.confirm(drop, "acts", 1, "cannot be undone", markup, "4 bytes")
	with := func(name, value string) url.Values {
		changed, _ := url.ParseQuery(form.Encode())
		changed.Set(name, value)
		return changed
	}
	for _, path := range []string{retry, drop} {
		for _, header := range [][]string{{"Origin", "http://elsewhere.example"},
			{"Sec-Fetch-Site", "cross-site"}} {
			visitor{t, s.HTTP, header}.post(path, form, http.StatusForbidden, "")
		}
		v.request(path+"?"+form.Encode(), nil)
		v.post(path, with("reason", " "), http.StatusBadRequest, "must not be empty")
		v.post(path, with("id", "x"), http.StatusBadRequest, "must be a number")
		// After TRUNCATE … RESTART IDENTITY, the id of an open form is that of another message.
		v.post(path, with("id", "2"), http.StatusConflict, "nothing was changed")
	}
	v.post(messages+"/purge", form, http.StatusNotFound, "")
	v.await(drop+"?resource=acts&id=5", "is not dead")
	v.await(messages, "acts 4 dead 2 waiting")
	v.await("/console/audit", "No operator has done anything yet")

	v.post(drop, form, http.StatusOK, "Message 1 is removed")
	v.post(drop, form, http.StatusConflict, "no longer there")
	uuid := form.Get("uuid")
	form = v.confirm(retry, "acts", 2, "the 2 dead messages of paid from 2 to 3")
	// A message that has died since the confirmation is not part of the act.
	testdb.Exec(t, srv, "acts", "UPDATE gavel.message SET dead = now() WHERE id = 5")
	v.post(retry, with("last", "3"), http.StatusOK, "2 messages wait")
	v.await(messages, "acts 2 dead 3 waiting")
	v.await("/console/audit?on=acts", "ann as 127.0.0.1", "the consumer is fixed",
		"dead message 1 ("+uuid+") of topic paid → dropped",
		"2 dead messages from 2 to 3 of topic paid → to be sent again")
	clitest.Run(t, "audit", "--coordinator", s.GRPC, "--timeout", "1m").
		Want(t, exit.OK, "DROP_MESSAGE", "RETRY_MESSAGE")

	testdb.Exec(t, srv, "acts", `CREATE FUNCTION crash() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); END';
		CREATE CONSTRAINT TRIGGER crash AFTER DELETE ON gavel.message INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION crash()`)
	v.post(drop, v.confirm(drop, "acts", 4), http.StatusServiceUnavailable, "may have taken effect")
	v.await("/console/audit", "of topic shipped → not known")
}

func testMessageCommands(t *testing.T, srv *pghost.Server) {
	for variable, name := range map[string]string{"FIRST": "first", "SECOND": "second"} {
		t.Setenv(variable, strings.TrimPrefix(makeOutbox(t, srv, name), name+"="))
	}
	s := startCoordinator(t, "--resource", "first=env:FIRST", "--resource", "2=env:SECOND",
		"--resource", makeOutbox(t, srv, "inline"))
	v := visitor{t: t, addr: s.HTTP}
	paste := func(resource string) clitest.Result {
		page := v.await(drop+"?id=1&resource="+resource, "The same in a terminal")
		line := regexp.MustCompile(`<code>gavel (outbox [^<#]+)`).FindStringSubmatch(page.body)[1]
		return clitest.Run(t, strings.Fields(html.UnescapeString(line))...)
	}
	paste("first").Want(t, exit.OK)
	v.await(messages, "first 3 dead", "2 4 dead", "inline 4 dead")
	// The name 2 could be taken for an id.
	t.Setenv("OUTBOX_URL_2", os.Getenv("SECOND"))
	paste("2").Want(t, exit.OK)
	// The variable of another resource must not lead to its message with the same id.
	paste("inline").Want(t, exit.Usage, "OUTBOX_URL_INLINE")
	// The console must not show this URL, which may have a password.
	t.Setenv("OUTBOX_URL_INLINE", clitest.URLAs(srv, "gavel", "inline"))
	paste("inline").Want(t, exit.OK)
	v.await(messages, "first 3 dead", "2 3 dead", "inline 3 dead")

	file := filepath.Join(t.TempDir(), "coordinator.yaml")
	if err := os.WriteFile(file, []byte("resource:\n  first: env:FIRST\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s = startCoordinator(t, "--config", file)
	visitor{t: t, addr: s.HTTP}.await(drop+"?id=2&resource=first", "drop first 2 --config "+file)
	// The flag replaces the file's URL, so the file leads to another database.
	s = startCoordinator(t, "--config", file, "--resource", "first=env:SECOND")
	visitor{t: t, addr: s.HTTP}.await(drop+"?id=2&resource=first", "first=env:OUTBOX_URL_FIRST")
}

func testOtherRelay(t *testing.T, srv *pghost.Server) {
	var received atomic.Value
	consumer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		received.Store(r.Header.Get("Message-Uuid"))
	}))
	t.Cleanup(consumer.Close)
	resource := makeOutbox(t, srv, "relayed")
	sender := startCoordinator(t, "--resource", resource, "--publish", "shipped="+consumer.URL)
	visitor{t: t, addr: sender.HTTP}.await(messages, "A relay is running",
		"billed this coordinator has no --publish for it", "shipped 0 – 0 1")

	v := visitor{t: t, addr: startCoordinator(t, "--resource", resource).HTTP}
	v.await(messages, "runs in another process")
	form := v.confirm(retry, "relayed", 4)
	v.post(retry, form, http.StatusOK, "1 message waits")
	clitest.Eventually(t, "the message arrives", func() bool {
		return received.Load() == form.Get("uuid")
	})
	v.await(messages, "relayed 3 dead 2 waiting")
}

func testMessageRights(t *testing.T, srv *pghost.Server) {
	rules := "principals:\n"
	for _, role := range []string{"client", "viewer", "operator"} {
		rules += fmt.Sprintf("  the-%s: {role: %[1]s, token: 'sha256:%x'}\n", role,
			sha256.Sum256([]byte("hush-"+role)))
	}
	file := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	s := startCoordinator(t, "--resource", makeOutbox(t, srv, "guarded"), "--access", file)
	as := func(role string) visitor {
		return visitor{t, s.HTTP, []string{"Authorization", "Bearer hush-" + role}}
	}
	for _, path := range []string{messages, drop + "?resource=guarded&id=1", "/console/locks"} {
		for _, role := range []string{"client", "stranger"} {
			if r := as(role).request(path, nil); r.code != http.StatusForbidden {
				t.Errorf("a %s gets %s: %d", role, path, r.code)
			}
		}
	}
	form := as("viewer").confirm(drop, "guarded", 1)
	for _, role := range []string{"viewer", "client", "stranger"} {
		as(role).post(drop, form, http.StatusForbidden, "Not allowed")
		as(role).post(retry, form, http.StatusForbidden, "Not allowed")
	}
	as("viewer").await(messages, "guarded 4 dead")
	as("operator").post(drop, form, http.StatusOK, "is removed")
	as("viewer").await("/console/audit", "ann as the-operator")
}

func testStandbyRefuses(t *testing.T, srv *pghost.Server) {
	log, resource := clitest.URLAs(srv, "gavel", "log"), makeOutbox(t, srv, "shared")
	testdb.Exec(t, srv, "postgres", "CREATE DATABASE log OWNER gavel")
	clitest.Run(t, "log", "init", log).Want(t, exit.OK)
	start := func() *clitest.Server {
		return clitest.Start(t, "coordinator", "--data", log, "--witness", t.TempDir(),
			"--resource", resource)
	}
	first := start()
	owner := visitor{t: t, addr: first.HTTP}
	form := owner.confirm(drop, "shared", 1)
	standby := visitor{t: t, addr: start().HTTP}
	for _, path := range []string{messages, "/console/locks"} {
		standby.await(path, "This is a standby", first.GRPC)
	}
	standby.post(drop, form, http.StatusServiceUnavailable, "This is a standby")
	owner.await(messages, "shared 4 dead")
}
