// Package child runs gavel's own processes for the commands that need some: what an operator would
// start, by the same command line.
//
//	p := child.Process{Binary: gavel, Args: []string{"coordinator", "--data", dir}, Journal: file}
//	err := p.Start(ctx)  // it has told its addresses
//	err = p.Ready(ctx)   // and is ready
//	p.Kill()             // kill -9; a Start after it takes the same addresses
//	err = p.Start(ctx)
//	err = p.Stop(ctx)    // in order
//
// A process that a Ctrl-C at the terminal does not reach ends when its parent ends it. On Linux it
// also ends when its parent is killed.
package child

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/subprocess"
)

// Process is a gavel process. Its methods are for one goroutine.
type Process struct {
	// Binary is the program. Args are its command and flags, without those of its addresses.
	Binary string
	Args   []string
	// Env is added to the environment of this process. It is where secrets belong.
	Env []string
	// Journal is the file that takes its standard error, after what is there.
	Journal string
	// GRPC and HTTP are the addresses that the first Start asks for, and that the process has told
	// after it. They default to free ports on 127.0.0.1.
	GRPC, HTTP string

	proc *subprocess.Process
}

// Coordinator is `gavel coordinator` with more flags. Its journal is in dir.
func Coordinator(binary, dir, name string, flags ...string) *Process {
	return &Process{Binary: binary, Args: append([]string{"coordinator"}, flags...),
		Journal: filepath.Join(dir, name+".journal")}
}

// AddResource adds a flag with a resource, whose URL goes by the environment, as it should.
func (p *Process) AddResource(flag, resource, url string) {
	variable := fmt.Sprint("GAVEL_URL_", len(p.Env))
	p.Args = append(p.Args, flag, resource+"=env:"+variable)
	p.Env = append(p.Env, variable+"="+url)
}

// Launch is Start, followed by Ready.
func (p *Process) Launch(ctx context.Context) error {
	if err := p.Start(ctx); err != nil {
		return err
	}
	return p.Ready(ctx)
}

// Start runs the process and returns when it has told its addresses. A later Start asks for the
// same ones again.
func (p *Process) Start(ctx context.Context) error {
	if p.GRPC == "" {
		p.GRPC = freePort
	}
	if p.HTTP == "" {
		p.HTTP = freePort
	}
	journal, err := os.OpenFile(p.Journal, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	out, in := io.Pipe()
	cmd := exec.Command(p.Binary, append(p.Args, "--grpc", p.GRPC, "--http", p.HTTP)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), p.Env...), in, journal
	cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	p.proc, err = subprocess.Start(cmd, func() { _ = in.Close(); _ = journal.Close() })
	if err != nil {
		return errors.Join(err, out.Close())
	}
	return p.readAddresses(ctx, out)
}

// readAddresses reads the lines that a process prints once it serves.
func (p *Process) readAddresses(ctx context.Context, out *io.PipeReader) error {
	stop := context.AfterFunc(ctx, func() { _ = out.CloseWithError(context.Cause(ctx)) })
	defer stop()
	lines := bufio.NewScanner(out)
	if grpcAddr, httpAddr := ScanAddresses(lines); httpAddr != "" {
		updateAddress(&p.GRPC, cmp.Or(grpcAddr, p.GRPC))
		updateAddress(&p.HTTP, httpAddr)
		// Whatever else it prints is taken and dropped, or it would block.
		go func() { _, _ = io.Copy(io.Discard, out) }()
		return nil
	}
	// It ended, or it says nothing and ctx is over.
	p.Kill()
	err := errors.Join(context.Cause(ctx), lines.Err(), errors.New(p.proc.State().String()))
	return fmt.Errorf("gavel %s did not start: %w\n%s", p.Args[0], err, p.Tail())
}

// ScanAddresses reads the output of a coordinator or participant up to its addresses. The results
// are empty if the output ends before them.
func ScanAddresses(lines *bufio.Scanner) (grpcAddr, httpAddr string) {
	for lines.Scan() {
		switch words := strings.Fields(lines.Text()); {
		case len(words) < 2:
		case words[0] == "gRPC":
			grpcAddr = words[1]
		case words[0] == "HTTP":
			// A coordinator prints the address of its console, a participant no URL.
			return grpcAddr, words[1][strings.LastIndex(words[1], "/")+1:]
		}
	}
	return "", ""
}

// updateAddress notes an address. One that is printed again stays as it is: others may read it
// meanwhile.
func updateAddress(at *string, addr string) {
	if *at != addr {
		*at = addr
	}
}

// freePort has the system choose.
const freePort = "127.0.0.1:0"

// PID is the id of the process that runs, or ran last.
func (p *Process) PID() int { return p.proc.PID() }

// Ended is closed when the process that was started last has ended.
func (p *Process) Ended() <-chan struct{} { return p.proc.Done() }

// ExitStatus says how it ended, once it has.
func (p *Process) ExitStatus() string { return p.proc.State().String() }

// ExitCode is that of a process that has ended, or -1 if a signal ended it.
func (p *Process) ExitCode() int { return p.proc.State().ExitCode() }

// tailLines is how much of a journal goes into an error.
const tailLines = 6

// Tail is the end of its journal.
func (p *Process) Tail() string {
	body, err := os.ReadFile(p.Journal)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(body)), "\n")
	return strings.Join(lines[max(0, len(lines)-tailLines):], "\n")
}

// readyPollInterval is the time between two looks at readiness.
const readyPollInterval = 2 * time.Millisecond

// Ready waits until the process says that it is.
func (p *Process) Ready(ctx context.Context) error {
	return pause.Until(ctx, readyPollInterval, func() (bool, error) {
		if p.proc.Ended() {
			return false, fmt.Errorf("gavel %s ended: %s\n%s", p.Args[0], p.proc.State(), p.Tail())
		}
		return Answers(ctx, p.HTTP, "/readyz"), nil
	})
}

// Answers reports whether the process with this HTTP address answers a path with yes, for example
// /readyz. It may be called concurrently.
func Answers(ctx context.Context, addr, path string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return false
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	_ = resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// Kill is kill -9, and returns when the process is gone.
func (p *Process) Kill() {
	if p.proc != nil {
		p.proc.Kill()
	}
}

// Stop ends it in order, and reports an exit code that is not 0. When ctx ends, it is killed.
func (p *Process) Stop(ctx context.Context) error {
	if p.proc == nil || p.proc.Ended() && p.proc.State() == nil {
		return nil // it never ran
	}
	p.proc.Stop(ctx, syscall.SIGTERM)
	if code := p.proc.State().ExitCode(); code != 0 {
		return fmt.Errorf("gavel %s ended with code %d\n%s", p.Args[0], code, p.Tail())
	}
	return nil
}
