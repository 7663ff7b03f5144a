package pgxtx

import (
	"context"
	"fmt"
	"reflect"
	"regexp"
	"runtime"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"
)

// A pool's PrepareConn often sets the tenant that it finds in the context. A branch keeps one
// connection for all its calls, so a call with another tenant would get the first tenant's rows.
// The branch records the values that the hook reads, and refuses a call with other values.
//
// Repeating the hook would be unsafe: a hook may rely on AfterRelease or on a cache, and a rollback
// undoes its settings.

func hasPrepareHook(pool *pgxpool.Pool) bool {
	if pool == nil {
		return false
	}
	config := pool.Config()
	//nolint:staticcheck // The pool still calls the deprecated hook.
	return config.PrepareConn != nil || config.BeforeAcquire != nil
}

// hookInputs has the context values that the hook has read for a branch, by key.
type hookInputs map[any]any

// check returns an error if the hook would read another value from ctx.
func (in hookInputs) check(ctx context.Context) error {
	for key, value := range in {
		if !reflect.DeepEqual(value, ctx.Value(key)) {
			return fmt.Errorf("the pool's PrepareConn has set the transaction's connection up for "+
				"another value of the context key %T: give all calls the same value, and change "+
				"the tenant with SET LOCAL in pgx.BeginFunc, or use separate transactions", key)
		}
	}
	return nil
}

// recordingContext is the context of a branch's Acquire.
type recordingContext struct {
	context.Context
	inputs hookInputs
}

// Value implements context.Context.
func (c recordingContext) Value(key any) any {
	value := c.Context.Value(key)
	if isCalledByHook() && mayBeTenant(key, value) {
		c.inputs[key] = value
	}
	return value
}

// telemetryPackages matches libraries whose spans and loggers differ between ordinary calls.
var telemetryPackages = regexp.MustCompile(
	`(?i)/(otel/trace|dd-trace-go|sentry-go|newrelic|slog|logr|logrus|zap|zerolog)\b`)

func mayBeTenant(key, value any) bool {
	// A value with a function differs from itself, so it cannot be checked.
	if !reflect.ValueOf(key).Comparable() || !reflect.DeepEqual(value, value) {
		return false
	}
	if _, isPointer := key.(*int); isPointer { // Package context looks for a cancellable parent.
		return false
	}
	for _, t := range []reflect.Type{reflect.TypeOf(key), reflect.TypeOf(value)} {
		if t != nil && t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t != nil && telemetryPackages.MatchString(t.PkgPath()) {
			return false
		}
	}
	return true
}

// isCalledByHook tells the hook from the pool's tracer and dialer, which get the same context. Only
// the hook runs directly below Acquire, in its goroutine.
func isCalledByHook() bool {
	const pool = "github.com/jackc/pgx/v5/pgxpool."
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for hasMore := true; hasMore; {
		var frame runtime.Frame
		frame, hasMore = frames.Next()
		switch name := frame.Function; {
		case name == pool+"(*Pool).Acquire":
			return true
		case strings.HasPrefix(name, "github.com/jackc/") && !strings.HasPrefix(name, pool),
			strings.Contains(name, ".TraceAcquire"):
			return false
		}
	}
	return false
}
