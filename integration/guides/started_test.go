//go:build integration || soak

package guides

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestStarted follows the first tutorial: everything is killed during transfers, and no money is
// lost. It also sends the request of the HTTP guide twice, which must have one effect.
func TestStarted(t *testing.T) {
	t.Parallel()
	term := newTutorialReader(t)
	// PostgreSQL does not run as root, and its user must reach the data.
	if err := os.Chmod(filepath.Dir(term.dir), 0o755); err != nil {
		t.Fatal(err)
	}
	blocks := term.readBlocks("getting-started.md", 6)
	start, transfer, rollback, loop, kill, count :=
		blocks[0], blocks[1], blocks[2], blocks[3], blocks[4], blocks[5]
	const balance = `psql "$BANK_A" -Atc 'SELECT bal FROM acct FOR SHARE'`

	dev, exports := term.startDev(start)
	term.shell(exports+transfer, 0, "COMMITTED")
	term.shell(exports+rollback, 6, "rolled back")
	term.shell(exports+balance, 0, "940")
	request := term.readBlocks("guides/http.md", httpGuideBlocks)[0]
	term.shell(exports+request+request, 0, "COMMITTED")
	term.shell(exports+balance, 0, "910")

	// Job control gives the loop a process group, so SIGTERM can also end its running command.
	transfers := testproc.Start(t, testproc.Command(term.listEnv(), "bash", "-mc",
		exports+"trap 'kill -9 %1; exit 0' TERM\n{\n"+loop+"} &\nwait"))
	term.awaitPrinted(transfers, "COMMITTED", 2)
	term.shell(strings.Replace(kill, "PID", strconv.Itoa(dev.PID()), 1), 0, "")
	transfers.Terminate(t, syscall.SIGTERM)

	dev, exports = term.startDev(start)
	term.shell(exports+count, 0, " = 2000\n")
	dev.Terminate(t, syscall.SIGTERM)
}

// startDev starts gavel dev on free ports, and returns the lines that the reader pastes.
func (r *reader) startDev(command string) (dev *testproc.Process, exports string) {
	r.Helper()
	dev = r.startCommand(strings.TrimSpace(command) +
		" --grpc " + testmain.ReservedAddr(r.T) + " --http " + testmain.ReservedAddr(r.T))
	r.awaitPrinted(dev, "ready in", 1)
	lines := regexp.MustCompile(`(?m)^ *export .*\n`).FindAllString(dev.Output(), -1)
	if exports = strings.Join(lines, ""); !strings.Contains(exports, "GAVEL_ADDR") {
		r.Fatalf("gavel dev has printed no address:\n%s", dev.Output())
	}
	return dev, exports
}
