package dsn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

const (
	// commandTimeout bounds one run. It is below login.Timeout, so its error is the one shown.
	commandTimeout = 20 * time.Second
	// reuseTime is for how long a result, also a failure, serves further connections after its
	// first use. It bounds both the rate of runs and the use of a password that was replaced.
	reuseTime = 2 * time.Second
	// maxResultAge is for how long a result waits for its first use. Callers may give up before a
	// slow command ends, and their next attempt then finds its result.
	maxResultAge = time.Minute
)

// passwordCommand runs a program that prints a password, one run at a time.
//
// Messages name only the program. Its arguments, its output and its standard error may all contain
// secrets.
type passwordCommand struct {
	args    []string
	timeout time.Duration
	now     func() time.Time

	mu   sync.Mutex
	last *commandRun
}

// commandRun is one run. Its results belong to its goroutine until done is closed, and from then on
// to the holder of the command's mutex.
type commandRun struct {
	cancel context.CancelFunc
	done   chan struct{}

	password string
	err      error
	expires  time.Time
	isUsed   bool
}

func parsePasswordCommand(text string) (*passwordCommand, error) {
	args, err := splitWords(text)
	switch {
	case err != nil:
	case len(args) == 0 || args[0] == "":
		err = errors.New("must name a program")
	case strings.Contains(args[0], "="):
		err = errors.New("must begin with a program, not with a variable")
	}
	if err != nil {
		return nil, usertext.Errorf(
			"The command runs without a shell. To use one, write sh -c '…'.",
			"%s %v", PasswordCommandParam, err)
	}
	return &passwordCommand{args: args, timeout: commandTimeout, now: time.Now}, nil
}

// splitWords splits at spaces outside of '…' and "…". It expands nothing, and refuses characters
// that show that a shell was expected.
func splitWords(text string) ([]string, error) {
	var words []string
	var word strings.Builder
	var quote rune
	isInWord := false
	for _, r := range text + " " {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			quote, isInWord = r, true
		case strings.ContainsRune("|&;<>$`\\", r):
			return nil, fmt.Errorf("has %c outside of quotes", r)
		case !unicode.IsSpace(r):
			word.WriteRune(r)
			isInWord = true
		case isInWord:
			words, isInWord = append(words, word.String()), false
			word.Reset()
		}
	}
	if quote != 0 {
		return nil, errors.New("has a quote that is not closed")
	}
	return words, nil
}

// get returns the result of the current run. If ctx ends first, the run goes on.
func (c *passwordCommand) get(ctx context.Context) (string, error) {
	run := c.joinRun()
	select {
	case <-run.done:
	case <-ctx.Done():
		return "", fmt.Errorf("the password command %s has not ended yet: %w", c.args[0],
			context.Cause(ctx))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !run.isUsed {
		run.isUsed, run.expires = true, c.now().Add(reuseTime)
	}
	return run.password, run.err
}

// joinRun returns the run that is under way or still valid, or else starts one.
func (c *passwordCommand) joinRun() *commandRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	if run := c.last; run != nil {
		select {
		case <-run.done:
			if c.now().Before(run.expires) {
				return run
			}
		default:
			return run
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	run := &commandRun{cancel: cancel, done: make(chan struct{})}
	c.last = run
	// stop joins this goroutine.
	go func() {
		defer close(run.done)
		defer cancel()
		run.password, run.err = c.execute(ctx)
		run.expires = c.now().Add(maxResultAge)
	}()
	return run
}

func (c *passwordCommand) stop() {
	c.mu.Lock()
	run := c.last
	c.last = nil
	c.mu.Unlock()
	if run != nil {
		run.cancel()
		<-run.done
	}
}

// execute runs the program without input, and kills it with its children when ctx ends.
func (c *passwordCommand) execute(ctx context.Context) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out := &boundedOutput{onFull: cancel}
	cmd := exec.CommandContext(ctx, c.args[0], c.args[1:]...)
	cmd.Stdout, cmd.SysProcAttr = out, subprocess.Group(syscall.SIGKILL)
	cmd.Cancel = func() error { return killGroup(cmd.Process) }
	// A daemon that the program has started may keep the output open.
	cmd.WaitDelay = time.Second
	p, err := subprocess.Start(cmd, func() {})
	if err != nil {
		return "", fmt.Errorf("start the password command: %w", err)
	}
	<-p.Done()
	password, err := parsePassword(out.body)
	switch isComplete := p.State() != nil && p.State().Success(); {
	case isComplete && err == nil:
		return password, nil
	case isComplete || len(out.body) > maxFileSize:
		return "", fmt.Errorf("the output of the password command %s %w", c.args[0], err)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return "", fmt.Errorf("the password command %s was killed after %v", c.args[0], c.timeout)
	}
	return "", fmt.Errorf("the password command %s has failed (%w); run it to see its messages",
		c.args[0], p.Err())
}

// boundedOutput keeps one byte more than a password may have, and then calls onFull.
type boundedOutput struct {
	body   []byte
	onFull func()
}

func (o *boundedOutput) Write(p []byte) (int, error) {
	n := min(len(p), maxFileSize+1-len(o.body))
	if o.body = append(o.body, p[:n]...); len(o.body) > maxFileSize {
		o.onFull()
		return n, io.ErrShortWrite
	}
	return n, nil
}
