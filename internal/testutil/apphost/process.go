// Package apphost runs an application that embeds a coordinator as a process, which a test or a
// benchmark can call, pause and kill.
//
// The process is the running program itself. Its main or TestMain first calls [RunIfChild], and the
// parent calls [Start] and [Call]. Calls are JSON over a Unix socket.
package apphost

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/subprocess"
)

const (
	envConfig, envSocket = "GAVEL_TEST_APP", "GAVEL_TEST_APP_SOCKET"

	startTimeout = time.Minute
	pollInterval = 5 * time.Millisecond
)

// Process is one life of an application. It is safe for concurrent use.
type Process struct {
	*subprocess.Process
	// LogFile has its standard error.
	LogFile string
	client  *http.Client
}

// Start passes config to a new process, and returns when that serves. If it does not, the error has
// what it has printed, which is also appended to logFile.
func Start(ctx context.Context, config any, logFile string) (*Process, error) {
	cmd, err := newCommand(config)
	if err != nil {
		return nil, err
	}
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	dir, err := os.MkdirTemp("", "gavel-app-")
	if err != nil {
		return nil, err
	}
	socket := filepath.Join(dir, "socket")
	cmd.Env, cmd.Stderr = append(cmd.Env, envSocket+"="+socket), log
	p := &Process{LogFile: logFile, client: newClient(socket)}
	p.Process, err = subprocess.Start(cmd, func() { _ = os.RemoveAll(dir) })
	if err != nil {
		return nil, err
	}
	if err := p.awaitServing(ctx); err != nil {
		p.Kill()
		return nil, fmt.Errorf("start an application: %w\n%s", err, p.Tail())
	}
	return p, nil
}

func newCommand(config any) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(config)
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), envConfig+"="+string(text))
	cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	return cmd, err
}

func newClient(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", socket)
		}}}
}

func (p *Process) awaitServing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return pause.Until(ctx, pollInterval, func() (bool, error) {
		if p.Ended() {
			return false, fmt.Errorf("the process has ended: %s", p.State())
		}
		_, err := p.IsOwner(ctx)
		return err == nil, nil
	})
}

// Tail returns the last 2,000 bytes of LogFile.
func (p *Process) Tail() string {
	text, err := os.ReadFile(p.LogFile)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-2000):])
}

// IsOwner reports whether the process takes itself for the owner of its log.
func (p *Process) IsOwner(ctx context.Context) (bool, error) {
	return Call[bool](ctx, p, ownerMethod, nil)
}

// AwaitOwner returns the index of the owner, once exactly one process takes itself for that. None
// of them may be paused.
func AwaitOwner(ctx context.Context, all []*Process) (owner int, err error) {
	err = pause.Until(ctx, pollInterval, func() (bool, error) {
		owners := 0
		for i, p := range all {
			isOwner, err := p.IsOwner(ctx)
			if err != nil {
				return false, fmt.Errorf("%w\n%s", err, p.Tail())
			}
			if isOwner {
				owner, owners = i, owners+1
			}
		}
		return owners == 1, nil
	})
	return owner, err
}

// Call calls a method that the process has registered with [Handle]. After an error it is unknown
// whether the method has run.
func Call[Out any](ctx context.Context, p *Process, method string, in any) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://app/"+method,
		bytes.NewReader(body))
	if err != nil {
		return out, err
	}
	response, err := p.client.Do(request)
	if err != nil {
		return out, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return out, err
	}
	if response.StatusCode != http.StatusOK {
		return out, fmt.Errorf("%s: %s", method, bytes.TrimSpace(body))
	}
	err = json.Unmarshal(body, &out)
	return out, err
}
