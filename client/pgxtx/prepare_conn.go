package pgxtx

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// A pool's PrepareConn often sets the tenant that it finds in the context. A branch keeps one
// connection for all its calls, so a call with another tenant must repeat the hook. A check or a
// reset must not be repeated within a transaction. Such a hook reads no value from the context, so
// the branch repeats the hook only if a value that the hook has read is different.

type prepareHook func(context.Context, *pgx.Conn) (bool, error)

// findPrepareHook returns nil for a pool without a hook.
func findPrepareHook(pool *pgxpool.Pool) prepareHook {
	if pool == nil {
		return nil
	}
	config := pool.Config()
	//nolint:staticcheck // The pool still calls the deprecated hook.
	if older := config.BeforeAcquire; older != nil && config.PrepareConn == nil {
		return func(ctx context.Context, c *pgx.Conn) (bool, error) { return older(ctx, c), nil }
	}
	return config.PrepareConn
}

// hookInputs records the values that the pool reads from the context of a branch's Acquire.
type hookInputs struct {
	// values maps each key to its value. The pool may connect in another goroutine.
	values sync.Map
	// hasRepeated is true once the connection may have the state of another context.
	hasRepeated atomic.Bool
}

type recordingContext struct {
	context.Context
	inputs *hookInputs
}

// Value implements context.Context. It does not record the lookups of a parent context or a span,
// which differ between ordinary calls.
func (c recordingContext) Value(key any) any {
	value := c.Context.Value(key)
	_, isParent := value.(context.Context)
	isParent = isParent && reflect.TypeOf(key) == reflect.TypeFor[*int]()
	if !isParent && reflect.TypeOf(key).PkgPath() != "go.opentelemetry.io/otel/trace" {
		c.inputs.values.Store(key, value)
	}
	return value
}

// differFrom reports whether the hook may give the connection another state for ctx.
func (in *hookInputs) differFrom(ctx context.Context) bool {
	for key, value := range in.values.Range {
		if value != nil && !reflect.ValueOf(value).Comparable() || value != ctx.Value(key) {
			return true
		}
	}
	return in.hasRepeated.Load()
}

var errConnRejected = errors.New("the pool's PrepareConn has rejected the transaction's connection")

// repeatPrepareHook returns the loan that has the hook's settings for ctx, or nil if the connection
// has them already. The caller must end the loan.
func (b *branch) repeatPrepareHook(ctx context.Context) (*helpers.Loan, error) {
	if b.hookInputs == nil || !b.hookInputs.differFrom(ctx) {
		return nil, nil
	}
	b.hookInputs.hasRepeated.Store(true)
	loan := helpers.NewLoan()
	// The text describes the hook as a query that may change any setting.
	err := b.acquireFor(ctx, &helpers.Statement{Sender: helpers.Sender{Loan: loan},
		IsCommand: true, Texts: []string{"SELECT set_config(name, value, false)"}})
	if err == nil {
		b.useConn(func() { err = b.runPrepareHook(ctx) })
		b.releaseConn(readOnlyTag(), err)
	}
	if err != nil {
		loan.End()
		return nil, fmt.Errorf("pgxtx: %s: prepare the connection: %w", b.db.resource, err)
	}
	return loan, nil
}

// runPrepareHook runs the hook after the queued statements. The caller holds the connection.
func (b *branch) runPrepareHook(ctx context.Context) error {
	if err := b.flushQueue(ctx); err != nil {
		return err
	}
	if err := b.ensureBegun(ctx, pgopening.Query); err != nil {
		return err
	}
	isUsable, err := b.db.prepareHook(ctx, b.conn.Conn())
	if err == nil && !isUsable {
		return errConnRejected
	}
	return err
}
