//go:build integration || soak

package crash_test

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"strings"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txn"
)

// program is what to start.
type program struct {
	name string
	path string
	args []string
	env  []string
	// journal is the file that its standard error, and its output without a reader, is added to.
	journal string
	// line, if not nil, is called for each line of its standard output, from one goroutine.
	line func([]byte)
}

// process is one life of a program.
type process struct {
	program
	*testproc.Process
	orders io.WriteCloser
	killed atomic.Bool
}

// start returns a process that is done when it has ended and all of its lines were read.
func (p program) start() (r *process, err error) {
	r = &process{program: p}
	cmd := testproc.Command(p.env, append([]string{p.path}, p.args...)...)
	if p.line != nil {
		cmd.Stdout = &lineWriter{handle: p.line}
	}
	if r.orders, err = cmd.StdinPipe(); err == nil {
		r.Process, err = testproc.Launch(cmd, p.journal)
	}
	return r, err
}

// lineWriter calls handle for each complete line.
type lineWriter struct {
	handle  func([]byte)
	pending []byte
}

func (w *lineWriter) Write(text []byte) (int, error) {
	lines := bytes.Split(append(w.pending, text...), []byte("\n"))
	for _, line := range lines[:len(lines)-1] {
		w.handle(line)
	}
	w.pending = lines[len(lines)-1]
	return len(text), nil
}

// order writes a line to its standard input. One that is dead hears nothing.
func (r *process) order(text string) { _, _ = io.WriteString(r.orders, text+"\n") }

// kill ends it by SIGKILL, and returns when it is gone.
func (r *process) kill() {
	r.killed.Store(true)
	r.Kill()
}

// lost reports whether the process has ended although the test did not kill it.
func (r *process) lost() bool { return r.Ended() && !r.killed.Load() }

// journal reads what was added to a journal since the last call.
type journal struct {
	file   string
	offset int64
}

func (j *journal) news() (string, error) {
	f, err := os.Open(j.file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.NewSectionReader(f, j.offset, 1<<40))
	j.offset += int64(len(text))
	return string(text), err
}

// alarm is a line of a journal that a person would be called for.
type alarm struct {
	Level string
	// ID is the transaction that the line is about, if it is about one.
	ID txn.ID `json:"transaction"`
	// Name is the prepared name that the line is about, if it is about one.
	Name string `json:"prepared_name"`
	text string
}

// alarms are those of a journal. What is no line of a journal is what a dying process wrote, or the
// words that a person is greeted with.
func alarms(text string) []alarm {
	var out []alarm
	for line := range strings.Lines(text) {
		a := alarm{text: strings.TrimSpace(line)}
		err := json.Unmarshal([]byte(line), &a)
		if err == nil && a.Level == "ERROR" || strings.HasPrefix(line, "panic:") {
			out = append(out, a)
		}
	}
	return out
}

// tail is the end of a file, for a failure's story.
func tail(file string, most int) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-most):])
}
