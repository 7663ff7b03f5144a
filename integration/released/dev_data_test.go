//go:build integration || soak

package released

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestStoredDevData: gavel dev --data continues with the databases, the log and the password of the
// previous release. That directory is too large for testdata, so the release's binary writes it.
func TestStoredDevData(t *testing.T) {
	checkDevData(t, releases.Previous().Build(t, "./cmd/gavel"))
}

func checkDevData(t *testing.T, releasedBinary string) {
	// Under root, PostgreSQL runs as another user, which cannot enter t.TempDir.
	data, err := os.MkdirTemp("", "dev-data-")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(data)) })
	must(t, os.Chmod(data, 0o711))

	before := startDev(t, releasedBinary, data)
	committed := transferInDev(t, before, "before")
	before.Terminate(t, syscall.SIGTERM)

	after := startDev(t, gavel(t), data)
	if retried := transferInDev(t, after, "before"); retried != committed {
		t.Errorf("the retry of transaction %s has committed as %s", committed, retried)
	}
	transferInDev(t, after, "after")
	// The first start moves 30, and each of the two keys moves 1.
	for bank, balance := range map[string]string{"BANK_A": "968", "BANK_B": "1032"} {
		// The port changes if another process has taken it.
		login := "export " + bank + `=(\S+@)`
		dsn := findSubmatch(t, login, before.Output()) +
			findSubmatch(t, "export "+bank+`=\S+@(\S+)`, after.Output())
		conn := dial(t, dsn)
		execute(t, conn, "SELECT FROM acct FOR SHARE") // This waits until the branch has committed.
		if execute(t, conn, "SELECT FROM acct WHERE bal = "+balance) != 1 {
			t.Errorf("the balance at %s is not %s", bank, balance)
		}
	}
	after.Terminate(t, syscall.SIGTERM)
}

func startDev(t *testing.T, binary, data string) *testproc.Process {
	t.Helper()
	p := testproc.Start(t, testproc.Command(nil, binary, "dev", "--data", data,
		"--grpc=127.0.0.1:0", "--http=127.0.0.1:0"))
	must(t, p.Await("the start screen", func() bool {
		return strings.Contains(p.Output(), "\nready in")
	}))
	return p
}

// transferInDev moves 1 from alice to bob with an idempotency key, and returns the transaction ID.
func transferInDev(t *testing.T, dev *testproc.Process, key string) string {
	t.Helper()
	address := findSubmatch(t, `export GAVEL_ADDR=(\S+)`, dev.Output())
	out := output(t, ".", 0, gavel(t), "exec", "--coordinator", address, "--key", key,
		"bank_a", "UPDATE acct SET bal = bal - 1", "bank_b", "UPDATE acct SET bal = bal + 1")
	return findSubmatch(t, `COMMITTED +([0-9a-f-]{36})`, out)
}

func findSubmatch(t *testing.T, pattern, text string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("no match for %s in:\n%s", pattern, text)
	}
	return match[1]
}
