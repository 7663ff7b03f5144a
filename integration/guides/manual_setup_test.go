//go:build integration || soak

package guides

import (
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// shown is an indented block of a document: what is to be typed.
var shown = regexp.MustCompile(`(?m)(?:^ {4,}\S.*\n)+`)

// block returns the one indented block of the manual in which a word stands.
func block(t *testing.T, word string) string {
	t.Helper()
	var found []string
	for _, b := range shown.FindAllString(readSource(t, "docs/reference/manual-setup.md"), -1) {
		if strings.Contains(b, word) {
			found = append(found, b)
		}
	}
	if len(found) != 1 {
		t.Fatalf("%d blocks of the manual have %q, want 1", len(found), word)
	}
	return found[0]
}

// TestManualSetUpCommits creates the roles and the log as the reference does, without gavel init.
func TestManualSetUpCommits(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	script := strings.ReplaceAll(block(t, "gavel log init /var"), "/var/lib/gavel", "log")
	for letter, owner := range map[string]string{"A": "alice", "B": "bob"} {
		s := r.startPostgres(letter, nil)
		testdb.Exec(t, s, "postgres", strings.Split(block(t, "CREATE ROLE"), "\n")...)
		testdb.Exec(t, s, "postgres", testdb.Accounts, "GRANT ALL ON acct TO app",
			"INSERT INTO acct VALUES ('"+owner+"', 100)")
		host := "db-" + strings.ToLower(letter) + "/bank?"
		if strings.Count(script, host) != 1 {
			t.Fatalf("the manual must contain %s once:\n%s", host, script)
		}
		_, socket, _ := strings.Cut(s.DSN("postgres"), "?")
		script = strings.Replace(script, host, "/postgres?"+socket+"&", 1)
	}
	script = strings.TrimSpace(script) + listenFlags
	r.run(script + " --check")

	_, script, _ = strings.Cut(script, "\n") // The first line has created the log.
	p := testproc.Start(t, r.newCommand(strings.Replace(script, " gavel ", " exec gavel ", 1)))
	r.must(p.AwaitBanner())
	p.AwaitResources(t, "bank_a", "bank_b")
	r.run(`"$CLONE/examples/curl/transfer.sh" alice bob 30
		psql "$BANK_A" -Atc 'TABLE acct FOR SHARE'; psql "$BANK_B" -Atc 'TABLE acct FOR SHARE'`,
		"alice|70\nbob|130\n")
}
