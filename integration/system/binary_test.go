//go:build integration || soak

package system

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// The documented exit codes.
const exitRefused, exitAborted = 4, 6

// newCommand returns a command of gavel that does not dial the default address.
func newCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(rig.Gavel(t), args...)
	cmd.Env = append(os.Environ(), "GAVEL_ADDR="+testmain.RefusingAddr(t))
	return cmd
}

// result is how a command has ended.
type result struct {
	code     int
	out, err string
}

func runGavel(t *testing.T, args ...string) result {
	t.Helper()
	var out, errs strings.Builder
	cmd := newCommand(t, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return result{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

// joinLines returns all output on one line.
func (r result) joinLines() string { return strings.Join(strings.Fields(r.out+r.err), " ") }

// wantOK checks that the command has succeeded, with the texts in its standard output.
func (r result) wantOK(t *testing.T, texts ...string) result {
	t.Helper()
	r.wantExit(t, 0)
	wantText(t, "the command", r.out, texts...)
	return r
}

func (r result) wantExit(t *testing.T, code int, texts ...string) {
	t.Helper()
	if r.code != code {
		t.Errorf("exit code %d, want %d\n%s%s", r.code, code, r.out, r.err)
	}
	wantText(t, "the command", r.out+r.err, texts...)
}

// startCoordinator returns when the process has listed all databases.
func startCoordinator(t *testing.T, r *rig.Rig, flags ...string) *rig.Process {
	t.Helper()
	// No time limit may expire on a busy machine.
	p, err := r.StartCoordinator(t.Context(),
		append(flags, "--call-timeout=1m", "--silent-client=0s")...)
	must(t, err)
	t.Cleanup(func() {
		p.Kill()
		testproc.CheckUniqueKeys(t, p.Current().Output())
	})
	p.Current().AwaitResources(t, r.Names()...)
	return p
}

func dialCoordinator(t *testing.T, p *rig.Process, options ...remote.Option) *remote.Client {
	t.Helper()
	conn, err := remote.Dial(p.GRPC, options...)
	must(t, err)
	closeOnCleanup(t, conn)
	return conn
}

// fetch makes a request, and returns the status and the text of the answer.
func fetch(t *testing.T, web *http.Client, r *http.Request) (int, string) {
	t.Helper()
	resp, err := web.Do(r)
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(text)
}
