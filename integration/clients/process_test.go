package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/subprocess"
)

// process is a server that ends with its test.
type process struct {
	*subprocess.Process

	url string
	log string
}

// startProcess returns when the process has printed its address, the group of the pattern.
func startProcess(t *testing.T, cmd *exec.Cmd, address *regexp.Regexp) (*process, error) {
	p := &process{log: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(p.log)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, subprocess.Group(syscall.SIGKILL)
	if p.Process, err = subprocess.Start(cmd, func() {}); err != nil {
		return nil, err
	}
	t.Cleanup(p.Kill)
	await(3*hang, func() bool {
		text, _ := os.ReadFile(p.log)
		if m := address.FindSubmatch(text); m != nil {
			p.url = string(m[1])
		}
		return p.url != "" || p.Ended()
	})
	if p.url == "" {
		return nil, fmt.Errorf("%s printed no address:\n%s", cmd, p.tail())
	}
	return p, nil
}

// tail is the end of what the process has printed.
func (p *process) tail() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-3000):])
}
