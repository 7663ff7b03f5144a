package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// namedDatabase is never opened.
type namedDatabase string

func (d namedDatabase) AddToRead(p *ReadPlan) { p.Database(string(d), nil) }

func TestGlobalIsolationRefusesBadOptions(t *testing.T) {
	a := namedDatabase("a")
	for want, opts := range map[string][]Option{
		`(got "EVENTUAL")`:          {GlobalIsolation(Eventual)},
		"1 to 64 databases (got 0)": {GlobalIsolation(RepeatableRead)},
		"names a twice":             {GlobalIsolation(Strict, a, a)},
		"takes databases only with": {GlobalIsolation(ReadCommitted, a)},
		"takes only databases":      {GlobalIsolation(RepeatableRead, a, Strict)},
		"must not be nil":           {GlobalIsolation(RepeatableRead, nil)},
		`Isolation is "SERIALIZABLE"`: {GlobalIsolation(ReadCommitted),
			Isolation(Serializable)},
	} {
		err := New(nil).InTx(t.Context(), nil, opts...)
		if !errors.Is(err, ErrOption) || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}

func TestInnerTransactionCannotRaiseGlobalIsolation(t *testing.T) {
	c, level := New(nil), GlobalIsolation(ReadCommitted)
	inner := func(ctx context.Context) error {
		return c.InTx(ctx, func(context.Context) error { return nil }, level)
	}
	if err := c.InTx(t.Context(), inner); !errors.Is(err, ErrNested) {
		t.Errorf("within a transaction without the option: %v", err)
	}
	if err := c.InTx(t.Context(), inner, level); err != nil {
		t.Errorf("within one with it: %v", err)
	}
}

func TestInnerTransactionIgnoresDefaultOfGlobalIsolation(t *testing.T) {
	c := New(nil, GlobalIsolation(ReadCommitted))
	err := c.InTx(t.Context(), func(ctx context.Context) error {
		return c.InTx(ctx, func(context.Context) error { return nil })
	}, GlobalIsolation(""))
	if err != nil {
		t.Error(err)
	}
}

func TestTransactionTurnsGlobalIsolationOff(t *testing.T) {
	err := New(nil, GlobalIsolation(ReadCommitted)).InTx(t.Context(),
		func(context.Context) error { return nil }, GlobalIsolation(""), Isolation(Serializable))
	if err != nil {
		t.Error(err)
	}
}

func TestRetryPauseDoublesUpToItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(nil, Retry(MaxRetries), RetryPause(2*time.Hour, 10*time.Hour))
		c.random = func() float64 { return 0 }
		start := time.Now()
		err := c.InTx(t.Context(), func(context.Context) error {
			return isolationError{errors.New("conflict")}
		})
		if got := time.Since(start); got != (1+2+4+5*(MaxRetries-3))*time.Hour {
			t.Errorf("paused for %v: %v", got, err)
		}
		for _, bad := range []Option{RetryPause(0, 1), RetryPause(-1, 1), RetryPause(2, 1)} {
			if err := c.InTx(t.Context(), nil, bad); !errors.Is(err, ErrOption) {
				t.Errorf("error %v, want an invalid option", err)
			}
		}
	})
}
