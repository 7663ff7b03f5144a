package rig

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// probeTimeout limits a probe, because the process may be paused or cut off.
const probeTimeout = 2 * time.Second

// Process is a program that keeps its addresses across restarts. Changes of its fields apply to the
// next start. Only one goroutine at a time may start it.
type Process struct {
	// Name is coordinator-0, coordinator-1 and so on, or a sidecar's resource.
	Name string
	// The command line is Wrapper, Binary, Args, and then --grpc and --http if GRPC is set.
	Wrapper    []string
	Binary     string
	Args       []string
	GRPC, HTTP string
	// Env is added to the environment.
	Env []string
	// BeforeStart may change each command, for example its streams.
	BeforeStart func(*exec.Cmd) error
	// OutputFile has the output of all runs.
	OutputFile string
	// SettingsFile is a coordinator's --config.
	SettingsFile string

	current   atomic.Pointer[testproc.Process]
	isStopped atomic.Bool
	// alarmOffset is the length of the output that TakeAlarms has read.
	alarmOffset int
}

// NewProcess returns a process without addresses that is not started yet. [Rig.Close] kills it.
func (r *Rig) NewProcess(name, binary string, args ...string) *Process {
	p := &Process{Name: name, Binary: binary, Args: args,
		OutputFile: filepath.Join(r.config.OutputDir, name+".log")}
	r.addCloser(func() error { p.Kill(); return nil })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.processes = append(r.processes, p)
	return p
}

// NewServer is [Rig.NewProcess] for a command of gavel that listens. It reserves the addresses, and
// applies Config.Configure.
func (r *Rig) NewServer(name string, args ...string) (*Process, error) {
	grpc, grpcErr := r.reservePort()
	http, httpErr := r.reservePort()
	p := r.NewProcess(name, r.Gavel, args...)
	p.GRPC, p.HTTP = formatAddr(grpc), formatAddr(http)
	if r.config.Configure != nil {
		r.config.Configure(p)
	}
	r.addPart(p, p.GRPC, p.HTTP)
	return p, errors.Join(grpcErr, httpErr)
}

// Processes returns all processes, in the order of their creation.
func (r *Rig) Processes() []*Process {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.processes)
}

// FormatOutput returns the end of the output of each process.
func (r *Rig) FormatOutput() string {
	var text strings.Builder
	for _, p := range r.Processes() {
		if run := p.Current(); run != nil {
			fmt.Fprintf(&text, "output of %s:\n%s\n", p.Name, run.Tail())
		}
	}
	return text.String()
}

// Launch starts the process, and does not wait for it.
func (p *Process) Launch() error {
	line := slices.Concat(p.Wrapper, []string{p.Binary}, p.Args)
	if p.GRPC != "" {
		line = append(line, "--grpc", p.GRPC, "--http", p.HTTP)
	}
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(filterEnvironment(), p.Env...)
	if p.BeforeStart != nil {
		if err := p.BeforeStart(cmd); err != nil {
			return err
		}
	}
	run, err := testproc.Launch(cmd, p.OutputFile)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	run.GRPC, run.HTTP = p.GRPC, p.HTTP
	p.current.Store(run)
	p.isStopped.Store(false)
	return nil
}

// Restart kills the process if it is running, starts it, and waits until it listens.
func (p *Process) Restart(context.Context) error {
	p.Kill()
	if err := p.Launch(); err != nil || p.GRPC == "" {
		return err
	}
	_, err := p.Current().AwaitAddress("HTTP")
	return err
}

// Current returns the latest run, with its output and exit code. It is nil before the first start.
func (p *Process) Current() *testproc.Process { return p.current.Load() }

// PID returns the process id of the latest run.
func (p *Process) PID() int { return p.Current().PID() }

// URL returns the address of the HTTP server, without TLS.
func (p *Process) URL() string { return "http://" + p.HTTP }

// Kill sends SIGKILL, and waits for the exit.
func (p *Process) Kill() {
	p.isStopped.Store(true)
	if run := p.Current(); run != nil {
		run.Kill()
	}
}

// Stop sends SIGTERM, and returns an error unless the process exits with 0.
func (p *Process) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, testmain.Timeout)
	defer cancel()
	p.isStopped.Store(true)
	p.Current().Stop(ctx, syscall.SIGTERM)
	return p.Current().Err()
}

// HasCrashed reports whether the process has ended without Kill or Stop.
func (p *Process) HasCrashed() bool {
	return !p.isStopped.Load() && p.Current() != nil && p.Current().Ended()
}

// Probe reports whether a path such as /readyz responds with 200.
func (p *Process) Probe(ctx context.Context, path string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return child.Answers(ctx, p.HTTP, path)
}

// AwaitReady waits for /readyz.
func (p *Process) AwaitReady(ctx context.Context) error {
	return errors.Join(p.Current().Await("/readyz", func() bool {
		return ctx.Err() != nil || p.Probe(ctx, "/readyz")
	}), ctx.Err())
}

// TakeAlarms returns the errors and panics that the process has printed since the last call.
func (p *Process) TakeAlarms() (alarms []string, err error) {
	if p.Current() == nil {
		return nil, nil
	}
	output, err := os.ReadFile(p.OutputFile)
	if err != nil {
		return nil, err
	}
	end := bytes.LastIndexByte(output, '\n') + 1
	for line := range strings.Lines(string(output[p.alarmOffset:end])) {
		if strings.Contains(line, `"level":"ERROR"`) || strings.Contains(line, "panic:") {
			alarms = append(alarms, strings.TrimSpace(line))
		}
	}
	p.alarmOffset = end
	return alarms, nil
}
