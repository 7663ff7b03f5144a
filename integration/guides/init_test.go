//go:build integration || soak

package guides

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// setupReader follows the set-up guide, with free ports in place of the default ports.
type setupReader struct {
	*reader
	servers []*pghost.Server
	// ports are the replacements that put the free ports into a page.
	ports []string
	// The commands of the page.
	apply, trial, start, status, tables, transfer string
}

func newSetupReader(t *testing.T, flags string) *setupReader {
	t.Helper()
	grpc := testmain.ReservedAddr(t)
	r := &setupReader{reader: newTutorialReader(t), ports: []string{"127.0.0.1:7440", grpc,
		"--application app --apply", "--application app --apply --timeout 1m --grpc " + grpc +
			" --http " + testmain.ReservedAddr(t) + " " + flags}}
	blocks := r.readBlocks("operations/setup.md", 5, r.ports...)
	r.apply, r.trial, r.start, r.status = blocks[0], blocks[1], blocks[2], blocks[3]
	r.transfer = blocks[4]
	r.tables, _, _ = strings.Cut(r.transfer, "GAVEL_ADDR")
	return r
}

// addPostgres starts a server with PostgreSQL's default for prepared transactions.
func (r *setupReader) addPostgres(letter string) {
	r.Helper()
	r.servers = append(r.servers,
		r.startPostgres(letter, map[string]string{"max_prepared_transactions": "0"}))
}

// startCoordinator returns when the coordinator is healthy.
func (r *setupReader) startCoordinator(command string) *testproc.Process {
	r.Helper()
	p := r.startCommand(command)
	isHealthy := func() bool { return r.runScript(r.status).code == 0 }
	if err := p.Await("the coordinator is healthy", isHealthy); err != nil {
		r.Fatalf("%v\n%s", err, r.runScript(r.status).text)
	}
	return p
}

// exportSetting copies a value from the settings file into a variable.
func (r *setupReader) exportSetting(variable, key string) {
	r.Helper()
	line := r.shell("grep '^ *"+key+": ' gavel-data/coordinator.yaml", 0, `"`)
	r.env[variable] = strings.Split(line, `"`)[1]
}

func (r *setupReader) wantBalances(alice, bob string) {
	r.Helper()
	r.shell(`psql "$BANK_A" -Atc 'TABLE acct'; psql "$BANK_B" -Atc 'TABLE acct'`, 0,
		"alice|"+alice+"\nbob|"+bob+"\n")
}

// applyAndRestart returns what the first command has printed.
func (r *setupReader) applyAndRestart() string {
	r.Helper()
	if !strings.Contains(r.apply, "--grpc") {
		r.Fatalf("the command would use the default ports: %s", r.apply)
	}
	said := r.shell(r.apply, 1, "Restart the server of bank_a")
	if n := strings.Count(said, "Restart the server"); n != len(r.servers) {
		r.Fatalf("%d servers are to be restarted, want %d:\n%s", n, len(r.servers), said)
	}
	for _, s := range r.servers {
		if err := s.Restart(r.Context()); err != nil {
			r.Fatal(err)
		}
	}
	return said
}

// The second run of the command is optional, so this test makes it last.
func TestSetUpPage(t *testing.T) {
	t.Parallel()
	r := newSetupReader(t, "")
	r.addPostgres("A")
	r.addPostgres("B")
	r.applyAndRestart()
	r.startCoordinator(r.start)
	r.shell(r.status+r.transfer, 0, "alice has 70, bob has 30\n")
	said := r.shell(r.trial, 0, "is COMMITTED at bank_a, bank_b.")
	r.wantBalances("70", "30")
	r.shell(r.pasteGo(said, false)+r.pastePython(said)+r.pasteNode(said)+r.pasteJava(said), 0, "")
	r.wantBalances("30", "70")
}
