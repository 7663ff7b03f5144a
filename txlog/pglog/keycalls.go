package pglog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

const (
	keyFenceSQL = `SELECT gavel.log_keys_fence($1, $2, $3, $4, $5, $6)`

	codeLockNotAvailable = "55P03"
	codeTooManyClients   = "53300"
	// The SQLSTATE classes for a lost connection, and for a server that is stopping or starting.
	classConnection   = "08"
	classIntervention = "57"

	// minKeyBackoff and maxKeyBackoff bound the delay between two attempts.
	minKeyBackoff = 5 * time.Millisecond
	maxKeyBackoff = 500 * time.Millisecond
)

var errKeysLocked = errors.New("pglog: another session has locked a table of keys")

// fencedResult is the result of a call, or the SQLSTATE with which the server rejected it.
type fencedResult[T any] struct {
	value   T
	refusal string
}

// callFenced commits the statements that queue adds, which fill in the result. They must be
// idempotent. The transaction first checks that the owner and the server are unchanged (rules K1 in
// keys.go and P7 in doc.go). It ends with barrierSQL, so its commit waits for the standby (P3, P4).
// A read-only store skips the check, so it can read a log that has stopped.
func callFenced[T any](ctx context.Context, k *keyStore, queue func(*pgx.Batch, *T)) (T, error) {
	attempt := func(ctx context.Context, s *session) (a fencedResult[T], _ error) {
		var b pgx.Batch
		if k.fence.Key != "" {
			k.c.queueWithServer(&b, s, keyFenceSQL, []byte(k.fence.Key), k.fence.Value)
		}
		queue(&b, &a.value)
		queueBarrier(&b)
		err := s.commitBatch(ctx, &b)
		switch code := sqlState(err); code {
		case codeOtherServer, codeOtherOwner, codeLockNotAvailable:
			// The server is available, and the session stays usable.
			return fencedResult[T]{refusal: code}, nil
		}
		return a, err
	}
	for {
		a, err := callWithRetry(ctx, k, k.c.keyWrites, attempt)
		switch a.refusal {
		case "":
			return a.value, err
		case codeOtherOwner:
			return a.value, fmt.Errorf("pglog: tables of keys: %w", txlog.ErrDeposed)
		case codeLockNotAvailable:
			return a.value, errKeysLocked
		}
		if err := k.retryTransient(ctx, k.c.followFailover); err != nil {
			return a.value, err
		}
	}
}

// callWithRetry retries withSession while the server is unavailable.
func callWithRetry[T any](
	ctx context.Context, k *keyStore, p *pool, f func(context.Context, *session) (T, error),
) (value T, err error) {
	err = k.retryTransient(ctx, func(ctx context.Context) error {
		value, err = withSession(ctx, p, f)
		return err
	})
	return value, err
}

// retryTransient retries f after transient errors, until ctx is done or the store's timeout
// expires.
func (k *keyStore) retryTransient(ctx context.Context, f func(context.Context) error) error {
	if k.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, k.timeout)
		defer cancel()
	}
	for wait := minKeyBackoff; ; wait = min(2*wait, maxKeyBackoff) {
		err := f(ctx)
		if err == nil || !isTransient(err) {
			return err
		}
		if !pause.For(ctx, wait) {
			return fmt.Errorf("%w (%w)", &UnreachableError{Cause: err}, context.Cause(ctx))
		}
	}
}

// isTransient reports whether an error may go away without an operator.
func isTransient(err error) bool {
	if errors.Is(err, etcdlog.ErrUnfit) || errors.Is(err, etcdlog.ErrOtherCluster) {
		return false
	}
	code := sqlState(err)
	return code == "" || code == codeTooManyClients || strings.HasPrefix(code, classConnection) ||
		strings.HasPrefix(code, classIntervention)
}
