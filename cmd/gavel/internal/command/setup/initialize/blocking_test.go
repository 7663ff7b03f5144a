//go:build integration || soak

package initialize_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// A client without an SDK prepares its branches, and never sends its votes. A migration waits for
// each branch, and readers wait for the migration. gavel's role has only the grants of init.
func TestBlockedSessionsAreAnIncident(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply", "--grpc", testmain.ReservedAddr(t), "--http", testmain.ReservedAddr(t)).
		Want(t, exit.OK)
	c := s.startWithSidecar()
	run := func(args ...string) clitest.Result {
		return clitest.Run(t, append(args, "--coordinator", c.GRPC, "--http", c.HTTP)...)
	}
	s.prepareWithoutVotes(c, "unused")
	id := s.prepareWithoutVotes(c, "acct")
	var sessions sync.WaitGroup
	t.Cleanup(sessions.Wait)
	s.queueBehindMigration(&sessions, "orders")
	s.queueBehindMigration(&sessions, "billing")

	incidents := []string{"at orders block 3 sessions", "at billing block 3 sessions",
		"gavel tx show " + id}
	s.awaitText(func() string { return run("status").Out }, incidents...)
	s.awaitText(func() string { return run("doctor").Out },
		"coordinator  FAIL  Prepared branches", "fix: gavel tx show "+id, "waits for its client")
	s.awaitText(func() string { return s.request(c, http.MethodGet, "/console/", "") },
		append(incidents, "/console/transactions/"+id, "#gavelsessionsblocked")...)
	s.awaitText(func() string { return s.request(c, http.MethodGet, "/metrics", "") },
		`gavel_health_incident{alert="GavelSessionsBlocked",resource="billing",state="critical"} 1`)
	run("tx", "show", id, "--timeout=1m").Want(t, exit.Unknown, "ACTIVE", "address  127.0.0.1:",
		"deadline 2", " UTC, in ")
	s.awaitText(func() string {
		return s.request(c, http.MethodGet, "/console/transactions/"+id, "")
	}, "client address</dt><dd><code>127.0.0.1:", "deadline</dt><dd><time", "3 sessions wait")

	run("tx", "rollback", id, "--reason=it hangs", "--timeout=1m").Want(t, exit.OK)
	sessions.Wait()
	clitest.Eventually(t, "the branches without waiters are no such incident", func() bool {
		return !strings.Contains(s.request(c, http.MethodGet, "/statusz", ""), "SessionsBlocked")
	})
}

// startWithSidecar starts a coordinator that reaches orders directly and billing through a sidecar.
func (s *site) startWithSidecar() *clitest.Server {
	password, err := os.ReadFile(s.passwordFile("gavel"))
	s.must(err)
	writeURL := func(database string) string {
		path := filepath.Join(s.TempDir(), "url")
		s.write(path, s.urlAs("gavel", strings.TrimSpace(string(password)), database)+
			"&gavel_owner_role=gavel_owner")
		return "file:" + path
	}
	sidecar := clitest.Start(s.T, "participant", "--name=billing", "--data", s.TempDir(),
		"--postgres", writeURL("billing"))
	c := clitest.Start(s.T, "coordinator", "--data", clitest.Log(s.T), "--drain=100ms",
		"--call-timeout=1m", "--resource=orders="+writeURL("orders"),
		"--resource=billing=grpc://"+sidecar.GRPC)
	s.awaitText(func() string { return s.request(c, http.MethodGet, "/console/", "") },
		"All is well.")
	return c
}

// prepareWithoutVotes creates a table in each database, and prepares a transaction that writes it.
func (s *site) prepareWithoutVotes(c *clitest.Server, table string) (id string) {
	var begun struct {
		TransactionID string
		Branches      []struct{ Resource, PreparedName string }
	}
	s.must(json.Unmarshal([]byte(s.request(c, http.MethodPost,
		"/gavel.v1.TransactionService/BeginTransaction",
		`{"resources": ["orders", "billing"], "timeout": "300s"}`)), &begun))
	for _, b := range begun.Branches {
		s.exec(b.Resource, "CREATE TABLE "+table+" (id int)", fmt.Sprintf(
			"BEGIN; INSERT INTO %s VALUES (1); SET LOCAL ROLE gavel_owner; "+
				"PREPARE TRANSACTION '%s'", table, b.PreparedName))
	}
	return begun.TransactionID
}

// queueBehindMigration starts three sessions, and returns when all of them wait.
func (s *site) queueBehindMigration(sessions *sync.WaitGroup, database string) {
	for i, statement := range []string{"ALTER TABLE acct ADD bal int", "TABLE acct", "TABLE acct"} {
		sessions.Go(func() {
			if err := s.srv.Exec(s.Context(), database, statement); err != nil {
				s.Error(err)
			}
		})
		clitest.Eventually(s.T, "the session waits", func() bool {
			return s.query(database, "SELECT count(*) FROM pg_locks "+
				"WHERE NOT granted AND relation = 'acct'::regclass") == fmt.Sprint(i+1)
		})
	}
}

func (s *site) request(c *clitest.Server, method, path, body string) string {
	s.Helper()
	req, err := http.NewRequestWithContext(s.Context(), method, "http://"+c.HTTP+path,
		strings.NewReader(body))
	s.must(err)
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	s.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		s.Fatalf("%s: %s, %v: %s", path, resp.Status, err, text)
	}
	return string(text)
}

// awaitText waits until one result of read contains all parts.
func (s *site) awaitText(read func() string, parts ...string) {
	s.Helper()
	var text string
	isMissing := func(part string) bool { return !strings.Contains(text, part) }
	if !testmain.Poll(testmain.Timeout, func() bool {
		text = read()
		return !slices.ContainsFunc(parts, isMissing)
	}) {
		s.Fatalf("want %q in:\n%s", parts, text)
	}
}
