// Package testmain is the TestMain of this module's packages. It runs the tests, and fails if they
// leak a goroutine:
//
//	func TestMain(m *testing.M) { testmain.Run(m) }
//
// What the tests share is named there too. It is made before them, and removed after them:
//
//	var srv *pghost.Server
//
//	func TestMain(m *testing.M) {
//		testmain.Run(m, testdb.Postgres(&srv, pghost.Config{Name: "bank"}, schema))
//	}
package testmain

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"

	"go.uber.org/goleak"
)

// Need is something that the tests of a package need.
type Need func(*plan)

// plan is what a TestMain asks for.
type plan struct {
	setups []func(*Shared) error
	after  []func()
	// ignoredLeaks are functions in which goroutines may stay.
	ignoredLeaks []goleak.Option
}

// Setup makes something that the tests share. Setups run in the order of their needs.
func Setup(f func(*Shared) error) Need {
	return func(p *plan) { p.setups = append(p.setups, f) }
}

// After calls f after the tests, before the check for leaked goroutines.
func After(f func()) Need { return func(p *plan) { p.after = append(p.after, f) } }

// IgnoreLeak names a function of a library that starts goroutines and cannot end them.
func IgnoreLeak(function string) Need {
	return func(p *plan) {
		p.ignoredLeaks = append(p.ignoredLeaks, goleak.IgnoreTopFunction(function))
	}
}

// Shared is the time in which the tests of a package run. It is for one goroutine.
type Shared struct {
	cleanups []func() error
	failed   bool
}

// Context ends with the process.
func (s *Shared) Context() context.Context { return context.Background() }

// Cleanup has f called after the tests, the last one first.
func (s *Shared) Cleanup(f func() error) { s.cleanups = append(s.cleanups, f) }

// TempDir makes a directory that is removed after the tests.
func (s *Shared) TempDir() (string, error) {
	dir, err := os.MkdirTemp("", "gavel-test-")
	s.Cleanup(func() error { return os.RemoveAll(dir) })
	return dir, err
}

// Failed reports whether a test has failed. It is for a [Shared.Cleanup].
func (s *Shared) Failed() bool { return s.failed }

// Run runs the tests of a package with what they need, and ends the process.
func Run(m *testing.M, needs ...Need) {
	code := 1
	err := errors.Join(seedProperties(), serializeBubbles(), useUnpackedPostgres())
	if err == nil {
		flag.Parse()
		code, err = run(m.Run, needs)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// Provide runs the setups of the needs for one test, and their cleanups when that test ends.
func Provide(t testing.TB, needs ...Need) {
	t.Helper()
	var p plan
	for _, need := range needs {
		need(&p)
	}
	var s Shared
	t.Cleanup(func() {
		s.failed = t.Failed()
		for _, f := range slices.Backward(s.cleanups) {
			if err := f(); err != nil {
				t.Error(err)
			}
		}
	})
	if err := s.runSetups(p.setups); err != nil {
		t.Fatal(err)
	}
}

func run(tests func() int, needs []Need) (code int, err error) {
	var p plan
	for _, need := range needs {
		need(&p)
	}
	var s Shared
	if err = s.runSetups(p.setups); err == nil {
		code = tests()
	}
	s.failed = code != 0 || err != nil
	for _, f := range p.after {
		f()
	}
	for _, f := range slices.Backward(s.cleanups) {
		err = errors.Join(err, f())
	}
	// Only now: the goroutines that wait for servers have ended with them.
	if err == nil && code == 0 {
		err = goleak.Find(p.ignoredLeaks...)
	}
	if err != nil {
		code = 1
	}
	return code, err
}

func (s *Shared) runSetups(setups []func(*Shared) error) error {
	for _, f := range setups {
		if err := f(s); err != nil {
			return err
		}
	}
	return nil
}
