package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
)

type step struct {
	Do, At, Name, Text string
	Amount             int
	TimeoutMS          int `json:"timeout_ms"`
	Steps              []step
}

type outcome struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
}

var errApplication = errors.New("the application has failed")

// run is one execution of a program.
type run struct {
	// client is nil in the control.
	client *client.Client
	pools  map[string]handle

	mu       sync.Mutex
	outcomes map[string]outcome
}

// scope has the innermost helper at each database.
type scope map[string]helper

type helper struct {
	handle
	isConnection bool
}

func (r *run) runSteps(ctx context.Context, in scope, steps []step) error {
	for _, s := range steps {
		if err := r.runStep(ctx, in, s); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) runStep(ctx context.Context, in scope, s step) error {
	runInner := func(h handle) error {
		inner := maps.Clone(in)
		inner[s.At] = helper{h, s.Do == "connection"}
		return r.runSteps(ctx, inner, s.Steps)
	}
	switch s.Do {
	case "transaction":
		work := func(ctx context.Context) error { return r.runSteps(ctx, in, s.Steps) }
		if r.client == nil {
			return work(ctx)
		}
		return r.client.InTx(ctx, work, client.Timeout(time.Duration(s.TimeoutMS)*time.Millisecond))
	case "helper":
		if in[s.At].isConnection {
			return in[s.At].transact(ctx, runInner)
		}
		return r.pools[s.At].transact(ctx, runInner)
	case "savepoint":
		return in[s.At].transact(ctx, runInner)
	case "connection":
		return r.pools[s.At].hold(ctx, runInner)
	case "sql":
		if h, ok := in[s.At]; ok {
			return r.runSQL(ctx, h, s)
		}
		return r.runSQL(ctx, r.pools[s.At], s)
	case "parallel":
		return r.runParallel(ctx, in, s.Steps)
	case "pause":
		time.Sleep(time.Duration(s.Amount) * time.Millisecond)
		return nil
	case "fail":
		return errApplication
	case "try":
		r.record(s.Name, describeError(r.runSteps(ctx, in, s.Steps)))
		return nil
	}
	return fmt.Errorf("unknown step %q", s.Do)
}

func (r *run) runSQL(ctx context.Context, on handle, s step) error {
	text := s.Text
	r.mu.Lock()
	for name, o := range r.outcomes {
		text = strings.ReplaceAll(text, "{"+name+"}", o.Message)
	}
	r.mu.Unlock()
	if s.Name == "" {
		return on.exec(ctx, text)
	}
	var value string
	err := on.query(ctx, text, &value)
	if err == nil {
		r.record(s.Name, outcome{"ok", value})
	}
	return err
}

func (r *run) runParallel(ctx context.Context, in scope, steps []step) error {
	errs := make([]error, len(steps))
	var all sync.WaitGroup
	for i, s := range steps {
		all.Go(func() { errs[i] = r.runStep(ctx, in, s) })
	}
	all.Wait()
	return cmp.Or(errs...)
}

func (r *run) record(name string, o outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes[name] = o
}

func describeError(err error) outcome {
	switch {
	case err == nil:
		return outcome{Kind: "ok"}
	case errors.Is(err, errApplication):
		return outcome{Kind: "application"}
	}
	return outcome{"other", err.Error()}
}
