// Package testproc runs programs for tests: gavel, examples and third-party servers. A process does
// not outlive the test binary on Linux, and a failed test shows the end of its output.
//
//	p := testproc.Serve(t, testproc.Command(env, gavel, "coordinator", "--data", dir))
//	p.AwaitResources(t, "bank_a", "bank_b")
//	conn, err := remote.Dial(p.GRPC)
package testproc

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Process is one run of a program.
type Process struct {
	*subprocess.Process
	// GRPC and HTTP are HOST:PORT. [Process.AwaitBanner] sets them.
	GRPC, HTTP string

	cmd     *exec.Cmd
	logFile string
	// offset is where the output of this run starts in logFile.
	offset int64
}

// Command returns a command whose environment is that of the test, with env added.
func Command(env []string, line ...string) *exec.Cmd {
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), env...)
	return cmd
}

// Launch starts cmd and appends its output to logFile, except for a stream that cmd already
// redirects. The caller must end the process.
func Launch(cmd *exec.Cmd, logFile string) (*Process, error) {
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p := &Process{cmd: cmd, logFile: logFile}
	if p.offset, err = log.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if cmd.Stderr == nil {
		cmd.Stderr = log
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	}
	p.Process, err = subprocess.Start(cmd, func() {})
	return p, err
}

// Start starts a process that is killed when the test ends.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Launch(cmd, filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("output of %s:\n%s", cmd, p.Tail())
		}
	})
	return p
}

// Output returns what the process has printed so far, or the error of reading it.
func (p *Process) Output() string {
	text, err := os.ReadFile(p.logFile)
	if err != nil {
		return err.Error()
	}
	return string(text[p.offset:])
}

// Tail returns the last 4,000 bytes of [Process.Output].
func (p *Process) Tail() string {
	text := p.Output()
	return text[max(0, len(text)-4000):]
}

// Signal sends a signal. It returns os.ErrProcessDone if the process has ended.
func (p *Process) Signal(sig os.Signal) error { return p.cmd.Process.Signal(sig) }

// Terminate sends a signal, and fails the test unless the process then exits with 0.
func (p *Process) Terminate(t testing.TB, sig syscall.Signal) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testmain.Timeout)
	defer cancel()
	if p.Stop(ctx, sig); p.Err() != nil {
		t.Errorf("%s after the signal %q: %v", p.cmd, sig, p.Err())
	}
}

// Await polls until isReady reports true. It returns an error with the process's output if the
// process ends first, or after [testmain.Timeout].
func (p *Process) Await(what string, isReady func() bool) error {
	ready, ended := false, false
	testmain.Poll(testmain.Timeout, func() bool {
		ended, ready = p.Ended(), isReady()
		return ready || ended
	})
	switch {
	case ready:
		return nil
	case ended:
		return fmt.Errorf("wait for %s: %s has ended: %s\n%s", what, p.cmd, p.State(), p.Tail())
	}
	return fmt.Errorf("wait for %s of %s: timed out\n%s", what, p.cmd, p.Tail())
}

// Run runs cmd to its end, and returns its exit code and its output.
func Run(t testing.TB, cmd *exec.Cmd) (code int, output string) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// MustRun is [Run] for a command that must succeed.
func MustRun(t testing.TB, cmd *exec.Cmd) (output string) {
	t.Helper()
	code, output := Run(t, cmd)
	if code != 0 {
		t.Fatalf("%s: exit code %d\n%s", cmd, code, output)
	}
	return output
}
