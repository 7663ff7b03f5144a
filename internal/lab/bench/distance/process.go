package distance

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
)

// minProcs is what the runtime of a process that relays is set to have. For up to 10 ms it
// counts a thread that sleeps in the kernel as one that uses a processor, and would keep others
// waiting.
const minProcs = 16

// Run is a process that relays. It takes commands, a line each, and answers each with a line:
//
//	to ADDRESS      starts a relay to it, and answers with the address of the relay
//	wait DURATION   has all relays pass on what they read so much later
//
// It ends with its input, or with ctx.
func Run(ctx context.Context, in io.Reader, out io.Writer) error {
	runtime.GOMAXPROCS(max(minProcs, runtime.GOMAXPROCS(0)))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var r relays
	r.serving, r.ctx = errgroup.WithContext(ctx)
	// A read of standard input cannot be interrupted: its goroutine may end with the process.
	done := make(chan error, 1)
	go func() {
		lines := bufio.NewScanner(in)
		for lines.Scan() {
			answer, err := r.runCommand(lines.Text())
			if err != nil {
				done <- fmt.Errorf("distance: obey %q: %w", lines.Text(), err)
				return
			}
			fmt.Fprintln(out, answer)
		}
		done <- lines.Err()
	}()
	var err error
	select {
	case err = <-done:
	case <-r.ctx.Done():
	}
	cancel()
	return errors.Join(err, r.serving.Wait())
}

// relays are those of a process.
type relays struct {
	ctx     context.Context
	serving *errgroup.Group
	delay   atomic.Int64
}

func (r *relays) runCommand(command string) (answer string, err error) {
	verb, arg, _ := strings.Cut(command, " ")
	switch verb {
	case "to":
		lis, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return "", err
		}
		r.serving.Go(func() error {
			return Serve(r.ctx, lis, arg, func() time.Duration {
				return time.Duration(r.delay.Load())
			})
		})
		return lis.Addr().String(), nil
	case "wait":
		delay, err := time.ParseDuration(arg)
		r.delay.Store(int64(delay))
		return command, err
	}
	return "", errors.New("there is no such command")
}

// Process is a process that relays. Its methods are for one goroutine.
type Process struct {
	proc *subprocess.Process
	in   io.WriteCloser
	// answers come from out. stderr is its standard error, complete when it has ended.
	out     *io.PipeReader
	answers *bufio.Scanner
	stderr  bytes.Buffer
}

// Start runs a command line that calls [Run]. At first there is no distance.
func Start(cmd *exec.Cmd) (*Process, error) {
	p := &Process{}
	var err error
	if p.in, err = cmd.StdinPipe(); err != nil {
		return nil, fmt.Errorf("distance: %w", err)
	}
	out, in := io.Pipe()
	p.out, p.answers = out, bufio.NewScanner(out)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = in, &p.stderr, subprocess.Group(syscall.SIGKILL)
	if p.proc, err = subprocess.Start(cmd, func() { _ = in.Close() }); err != nil {
		return nil, fmt.Errorf("distance: %w", err)
	}
	return p, nil
}

// RelayTo starts a relay to a TCP address, and returns the address of the relay.
func (p *Process) RelayTo(ctx context.Context, target string) (addr string, err error) {
	return p.sendCommand(ctx, "to "+target)
}

// SetRoundTrip makes the round trip through every relay longer by so much. It applies to all that
// the relays read after Put has returned.
func (p *Process) SetRoundTrip(ctx context.Context, roundTrip time.Duration) error {
	_, err := p.sendCommand(ctx, "wait "+(roundTrip/2).String())
	return err
}

func (p *Process) sendCommand(ctx context.Context, command string) (answer string, err error) {
	defer context.AfterFunc(ctx, func() { _ = p.out.Close() })()
	// If the process has ended there is no answer either.
	_, _ = fmt.Fprintln(p.in, command)
	if p.answers.Scan() {
		return p.answers.Text(), nil
	}
	return "", errors.Join(errors.New("distance: the relays do not answer"), context.Cause(ctx))
}

// Stop ends the process, and reports an exit code that is not 0. When ctx ends first, it is killed.
func (p *Process) Stop(ctx context.Context) error {
	_ = p.in.Close() // it may have ended already
	select {
	case <-p.proc.Done():
	case <-ctx.Done():
		p.proc.Kill()
	}
	_ = p.out.Close()
	if code := p.proc.State().ExitCode(); code != 0 {
		return fmt.Errorf("distance: the relays ended with code %d\n%s", code, p.stderr.String())
	}
	return nil
}
