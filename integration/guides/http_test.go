//go:build integration || soak

package guides

import (
	"html"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// httpGuideBlocks is the number of blocks of commands in the HTTP guide.
const httpGuideBlocks = 9

// httpReader follows the HTTP guide, after the set-up guide.
type httpReader struct {
	*setupReader
	coordinator *testproc.Process
	// The commands of the page.
	execute, begin, prepare, commit, rollback, grpcBegin, grpcCommit, list, ask string
}

func newHTTPReader(t *testing.T) *httpReader {
	t.Helper()
	r := &httpReader{setupReader: newSetupReader(t, "")}
	blocks := r.readBlocks("guides/http.md", httpGuideBlocks)
	for i, command := range [httpGuideBlocks]*string{&r.execute, &r.begin, &r.prepare, &r.commit,
		&r.rollback, &r.grpcBegin, &r.grpcCommit, &r.list, &r.ask} {
		*command = blocks[i]
	}
	r.env["PATH"] += ":" + testmain.Tool(t, "grpcurl") + "/bin"
	r.addPostgres("A")
	r.addPostgres("B")
	r.applyAndRestart()
	// The deferred trigger fails if it runs as the owner role.
	r.shell(r.tables+`psql "$ADMIN_A" -qc "UPDATE acct SET bal = 1000;
		CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
			AS 'BEGIN PERFORM FROM acct; RETURN NULL; END';
		CREATE CONSTRAINT TRIGGER audit AFTER UPDATE ON acct INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION audit()"`, 0, "")
	r.coordinator = r.startCoordinator(r.start)
	if err := r.coordinator.AwaitBanner(); err != nil {
		t.Fatal(err)
	}
	r.env["GAVEL_ADDR"], r.env["GAVEL_URL"] = r.coordinator.GRPC, r.coordinator.URL()
	return r
}

// wantSettled waits until no branch is prepared, and checks the balances.
func (r *httpReader) wantSettled(alice, bob string) {
	r.Helper()
	r.awaitOutput(`for url in "$BANK_A" "$BANK_B"; do
		psql "$url" -Atc 'SELECT count(*) FROM pg_prepared_xacts'; done`, "0\n0\n")
	r.wantBalances(alice, bob)
}

// readIndented returns the indented block of the page that starts with a text, without the indent.
func (r *httpReader) readIndented(start string) string {
	r.Helper()
	for _, b := range shown.FindAllString(readSource(r.T, "docs/guides/http.md"), -1) {
		if b = strings.TrimSpace(b); strings.HasPrefix(b, start) {
			return strings.ReplaceAll(b, "\n    ", "\n")
		}
	}
	r.Fatalf("no block of the page starts with %q", start)
	return ""
}

func TestHTTPGuideCommits(t *testing.T) {
	t.Parallel()
	const committed = "OUTCOME_COMMITTED"
	r := newHTTPReader(t)
	r.shell(r.begin+r.prepare+r.commit+r.grpcBegin+r.grpcCommit, 0, `"outcome": "`+committed)
	r.wantSettled("940", "60")
	r.shell(r.list, 0, "RollbackTransaction")
	r.shell(r.begin+r.ask+r.rollback, 0, `{"branches":`)

	r.shell(r.begin+"set +e\n"+strings.Replace(r.prepare, "bob", "carol", 1)+
		"test $? != 0 && "+r.rollback, 0, "OUTCOME_ROLLED_BACK")
	r.wantSettled("940", "60")
	r.shell(`"$CLONE/examples/curl/transfer.sh" alice bob 30`, 0, "moved 30")

	withHeader := `curl() { command curl -H '` + r.readIndented("Gavel-Next-Begin") + `' "$@"; }`
	r.shell(r.begin+r.prepare+"begun=$("+withHeader+"\n{ "+r.commit+"} | jq -e .next)\n"+
		r.prepare+r.commit, 0, committed)
	r.wantSettled("850", "150")

	r.shell("echo '"+r.readIndented("execute:")+"' >>gavel-data/coordinator.yaml", 0, "")
	r.coordinator.Terminate(t, syscall.SIGTERM)
	r.startCoordinator(r.start)
	r.shell(r.execute+r.execute, 0, committed)
	r.wantSettled("820", "180")
}

// releaseAdvice matches the advice for one branch, also in JSON. Its groups are the letter of the
// database and the statement.
var releaseAdvice = regexp.MustCompile(`did not run SET LOCAL ROLE \\?"gavel_owner\\?" [^;]*;` +
	`[^;]* connect to bank_(.) as role app [a-z ]*(?:; run|\s+fix): (ROLLBACK PREPARED '[^']*';)`)

// awaitAdvice waits until a text has the advice for n databases, and returns the commands that
// follow it as the application's role.
func (r *httpReader) awaitAdvice(what string, n int, read func() string) (script string) {
	r.Helper()
	var text string
	defer func() { r.Logf("%s:\n%s", what, text) }()
	commands := map[string]bool{}
	testmain.Await(r.T, what+" has the statements", func() bool {
		if text = html.UnescapeString(read()); strings.Contains(text, "GRANT") {
			r.Fatalf("%s advises a grant", what)
		}
		clear(commands)
		for _, m := range releaseAdvice.FindAllStringSubmatch(text, -1) {
			commands[`psql "$BANK_`+strings.ToUpper(m[1])+`" -c "`+m[2]+"\"\n"] = true
		}
		return len(commands) == n
	})
	for command := range commands {
		script += command
	}
	return script
}

func TestOmittedOwnerRoleIsExplained(t *testing.T) {
	t.Parallel()
	const config = " --config gavel-data/coordinator.yaml"
	r := newHTTPReader(t)
	awaitPrinted := func(script string, n int) string {
		return r.awaitAdvice(script, n, func() string { return r.runScript(script).text })
	}
	mistake := strings.Replace(r.prepare, "SET LOCAL ROLE", "--", 1)
	response := r.shell(r.begin+mistake+r.commit, 0, `"code":"aborted"`)
	fromError := r.awaitAdvice("the error", 1, func() string { return response })
	id := regexp.MustCompile(`[0-9a-f-]{36}`).FindString(response)
	show := "gavel tx show " + id + config
	for _, script := range []string{r.status, show, "gavel doctor" + config,
		`curl -sS "$GAVEL_URL/console/"`, `curl -sS "$GAVEL_URL/console/transactions/` + id + `"`} {
		awaitPrinted(script, 2)
	}
	r.awaitAdvice("the server log", 2, r.coordinator.Output)
	r.shell(r.status, 1, "run: gavel tx show "+id)
	states := show + ` | awk '/^bank_/ { print $2 }' | sort | xargs -I{} printf '<{}>'`
	r.shell(states, 0, "<PREPARED><PREPARED>")

	r.shell(fromError, 0, "ROLLBACK PREPARED")
	r.awaitOutput(states, "<PREPARED><ROLLED_BACK>")

	// After a restart, only the database knows the other branch.
	r.coordinator.Terminate(t, syscall.SIGTERM)
	r.startCommand(r.start)
	fromStatus := awaitPrinted(r.status, 1)
	r.shell(states, 0, "<PREPARED>")
	r.shell(fromStatus, 0, "ROLLBACK PREPARED")
	r.wantSettled("1000", "0")
	r.awaitOutput(r.status, "All is well.")
	r.shell(r.begin+r.prepare+r.commit, 0, "OUTCOME_COMMITTED")
	r.wantSettled("970", "30")
}
