package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// answerTimeout limits the wait for a worker that hangs.
const answerTimeout = 5 * time.Minute

// worker is the process of a line. Its methods are for one goroutine.
type worker struct {
	line
	command []string
	// env is added to the environment.
	env []string
	// dir has the transaction log of a peer.
	dir string
	// connectCommand is sent again after a restart.
	connectCommand string

	proc    *subprocess.Process
	in      io.Writer
	out     *io.PipeReader
	answers *bufio.Scanner
	// stderr may be read only after the process has ended.
	stderr bytes.Buffer
}

// newWorker returns a worker that is not started yet.
func (b *benchmark) newWorker(l line) (_ *worker, err error) {
	w := &worker{line: l}
	language, argument, _ := strings.Cut(strings.TrimSuffix(l.name, delegateSuffix), "-")
	w.command = []string{filepath.Join(b.workersDir, "run"), language, argument}
	if language == "go" {
		w.command = []string{"/proc/self/exe", "worker", argument}
	}
	w.dir, err = os.MkdirTemp(b.Dir, "worker")
	return w, err
}

func (b *benchmark) startWorker(ctx context.Context, l line) (*worker, error) {
	w, err := b.newWorker(l)
	if err != nil {
		return nil, err
	}
	if err := w.Start(ctx); err != nil {
		return nil, err
	}
	b.Defer(func(context.Context) error { w.Kill(); return nil })
	return w, nil
}

// Start starts the process. After a kill, the process gets its former log and databases.
func (w *worker) Start(ctx context.Context) (err error) {
	cmd := exec.Command(w.command[0], w.command[1:]...)
	if w.in, err = cmd.StdinPipe(); err != nil {
		return err
	}
	out, in := io.Pipe()
	w.out, w.answers = out, bufio.NewScanner(out)
	cmd.Dir, cmd.Stdout, cmd.Stderr = w.dir, in, &w.stderr
	cmd.Env = append(cmd.Environ(), w.env...)
	cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	proc, err := subprocess.Start(cmd, func() { _ = in.Close() })
	if err != nil {
		return fmt.Errorf("start %s: %w", w.name, err)
	}
	w.proc = proc
	if w.connectCommand != "" {
		_, err = w.call(ctx, w.connectCommand)
	}
	return err
}

// Kill sends SIGKILL, and returns when the process has ended.
func (w *worker) Kill() {
	_ = w.out.Close()
	w.proc.Kill()
}

func (w *worker) send(command string) error {
	_, err := fmt.Fprintln(w.in, command)
	return err
}

// call skips output that is not an answer, such as the banner of Atomikos.
func (w *worker) call(ctx context.Context, command string) (answer string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = w.out.CloseWithError(ctx.Err()) })()
	for err = w.send(command); err == nil && w.answers.Scan(); {
		if answer, ok := strings.CutPrefix(w.answers.Text(), "= "); ok {
			return answer, nil
		}
	}
	w.Kill()
	return "", errors.Join(fmt.Errorf("%s did not answer\n%s", w.name, &w.stderr), err, ctx.Err())
}

// connect gives a worker new pools and a new client.
func (c *comparison) connect(
	ctx context.Context, w *worker, toBanks, toCoordinator route, pool int,
) (err error) {
	at := c.findInstallation(w)
	w.connectCommand, err = formatConnect(ctx, at.rig.Databases, []*rig.Process{at.coordinator},
		toBanks, toCoordinator, pool)
	if err == nil {
		_, err = w.call(ctx, w.connectCommand)
	}
	return err
}

// formatPostgresURL has the user as a parameter, which is the only form that JDBC accepts.
func formatPostgresURL(d *rig.Database, addr string) string {
	return fmt.Sprintf("postgresql://%s/%s?sslmode=disable&user=%s&password=%s",
		addr, d.Database, rig.AppRole, rig.Password)
}

func formatConnect(
	ctx context.Context, pair []*rig.Database, coordinators []*rig.Process,
	toBanks, toCoordinator route, pool int,
) (string, error) {
	command := "connect"
	for _, d := range pair {
		addr, err := toBanks(ctx, d.Addr())
		if err != nil {
			return "", err
		}
		command += " " + formatPostgresURL(d, addr)
	}
	var addrs [2][]string
	for _, p := range coordinators {
		for i, target := range []string{p.GRPC, p.HTTP} {
			addr, err := toCoordinator(ctx, target)
			if err != nil {
				return "", err
			}
			addrs[i] = append(addrs[i], addr)
		}
	}
	for _, list := range addrs {
		command += " " + cmp.Or(strings.Join(list, ","), "-")
	}
	return fmt.Sprintf("%s %d %s", command, pool, pair[1].Name), nil
}

func formatRun(ld load, d time.Duration) string {
	command := fmt.Sprintf("run %d %f %d", ld.callers, d.Seconds(), ld.databases)
	if ld == hotRow {
		command += " hot"
	}
	return command
}

func (w *worker) runLoad(ctx context.Context, ld load, d time.Duration) (s sample, err error) {
	answer, err := w.call(ctx, formatRun(ld, d))
	if err == nil {
		_, err = fmt.Sscan(answer, &s.transfers, &s.seconds)
	}
	return s, err
}

// readCompilerSeconds returns the CPU time of a JVM's compiler threads, or 0 for other processes.
func (w *worker) readCompilerSeconds() (seconds float64, err error) {
	threads, err := procfs.AllThreads(w.proc.PID())
	for _, thread := range threads {
		switch s, err := thread.Stat(); {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ESRCH):
			// The thread has ended. Compiler threads never do.
		case err != nil:
			return 0, err
		case strings.Contains(s.Comm, "Compiler"):
			seconds += s.CPUTime()
		}
	}
	return seconds, err
}
