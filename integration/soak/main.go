// Command soak runs the long form of each kind of test for a given time, and sums up what happened:
//
//	go run ./integration/soak -duration 2h
//
// It works through rounds of steps, two at a time, each round with another seed. It starts no step
// after the time is over, and names those that it has not reached. It exits with 1 if a step failed
// or ran no test. The summary goes to standard output, and with the output of the tests to a
// directory, build/soak unless another is named.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// workers is how many steps run at a time.
const workers = 2

func main() {
	duration := flag.Duration("duration", 2*time.Hour, "for how long steps are started")
	dir := flag.String("dir", "build/soak", "where the tests' output goes")
	seed := flag.Uint64("seed", uint64(time.Now().Unix()), "the seed of the first round")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	s := &soak{dir: *dir, until: time.Now().Add(*duration), seed: *seed, plan: planRound}
	if err := s.run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

type soak struct {
	dir   string
	until time.Time
	plan  func(seed uint64) []step

	mu sync.Mutex
	// seed is that of the next round, and queue the rest of the present one.
	seed   uint64
	queue  []step
	rounds int
	errs   []error
	sum    summary
}

func (s *soak) run(ctx context.Context, out io.Writer) error {
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	began := time.Now()
	var join sync.WaitGroup
	for range workers {
		join.Go(func() {
			for next, ok := s.takeStep(ctx); ok; next, ok = s.takeStep(ctx) {
				started := time.Now()
				err := s.test(ctx, next)
				s.finishStep(out, next, time.Since(started), err)
			}
		})
	}
	join.Wait()
	if s.rounds == 0 {
		return errors.New("no step was started; give it more time")
	}
	text := s.sum.report(time.Since(began))
	if s.rounds == 1 && len(s.queue) > 0 {
		text += "not reached:"
		for _, left := range s.queue {
			text += " " + left.name
		}
		text += "\n"
	}
	fmt.Fprint(out, text)
	return errors.Join(errors.Join(s.errs...),
		os.WriteFile(filepath.Join(s.dir, "summary.txt"), []byte(text), 0o644))
}

// takeStep returns the next step, or false at the end of the time. After a failure no further round
// begins.
func (s *soak) takeStep(ctx context.Context) (step, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil || !time.Now().Before(s.until) || len(s.queue) == 0 && len(s.errs) > 0 {
		return step{}, false
	}
	if len(s.queue) == 0 {
		s.queue, s.seed, s.rounds = s.plan(s.seed), s.seed+1, s.rounds+1
	}
	next := s.queue[0]
	s.queue = s.queue[1:]
	return next, true
}

func (s *soak) finishStep(out io.Writer, c step, took time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	result := "passed"
	if err != nil {
		result, s.errs = "FAILED", append(s.errs, fmt.Errorf("%w\n\t%s", err, c))
	}
	fmt.Fprintf(out, "%s: %s in %s\n", c.name, result, took.Round(time.Second))
}

// test runs a step, keeps its output in a file, and adds up what it says.
func (s *soak) test(ctx context.Context, c step) error {
	cmd := exec.CommandContext(ctx, "go",
		slices.Concat([]string{"test", "-count=1", "-v", "-timeout=1h"}, c.args)...)
	cmd.Dir, cmd.Env = c.dir, append(os.Environ(), c.env...)
	// An interrupt goes to the tests too, which end what they have started.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	file, err := os.OpenFile(filepath.Join(s.dir, c.name+".txt"),
		os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	out, in := io.Pipe()
	cmd.Stdout, cmd.Stderr = in, in
	done := make(chan error, 1)
	go func() {
		err := cmd.Run()
		in.Close()
		done <- err
	}()
	lines := bufio.NewScanner(io.TeeReader(out, file))
	lines.Buffer(nil, 1<<20)
	passed := false
	for lines.Scan() {
		passed = passed || strings.HasPrefix(lines.Text(), "--- PASS: ")
		s.mu.Lock()
		s.sum.take(lines.Text())
		s.mu.Unlock()
	}
	// A line too long ends the reading, and not the test.
	_, _ = io.Copy(file, out)
	if err := <-done; err != nil {
		return fmt.Errorf("%s failed: %w; see %s", c.name, err, file.Name())
	}
	if !passed {
		return fmt.Errorf("%s ran no test", c.name)
	}
	return nil
}
