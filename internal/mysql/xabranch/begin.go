package xabranch

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// BeginOptions configures [Begin].
type BeginOptions struct {
	// Isolation is the isolation level of the branch. Defaults to the session's level.
	Isolation Isolation
	// ReadOnly allows writes only to temporary tables. A read-only branch cannot insert its row, so
	// it cannot be prepared. End it with [Branch.Rollback].
	ReadOnly bool
	// Timeout is how long the transaction can still commit. The server closes a session that is
	// idle for up to two seconds longer. Defaults to the session's wait_timeout.
	Timeout time.Duration
	// Cache saves three statements on a reused connection, where an earlier SET TRANSACTION then
	// applies to the branch. Defaults to no cache.
	Cache *Cache
}

// Isolation is an isolation level, as written in SQL.
type Isolation string

// The isolation levels of a branch.
const (
	IsolationDefault Isolation = ""
	ReadUncommitted  Isolation = "READ UNCOMMITTED"
	ReadCommitted    Isolation = "READ COMMITTED"
	RepeatableRead   Isolation = "REPEATABLE READ"
	Serializable     Isolation = "SERIALIZABLE"
)

// setTransactionSQL returns the SET TRANSACTION statement for the options, or "" for the defaults.
func (o BeginOptions) setTransactionSQL() (string, error) {
	var wanted []string
	switch o.Isolation {
	case IsolationDefault:
	case ReadUncommitted, ReadCommitted, RepeatableRead, Serializable:
		wanted = append(wanted, "ISOLATION LEVEL "+string(o.Isolation))
	default:
		return "", fmt.Errorf("xabranch: unknown isolation level %.40q", string(o.Isolation))
	}
	if o.ReadOnly {
		wanted = append(wanted, "READ ONLY")
	}
	if len(wanted) == 0 {
		return "", nil
	}
	return "SET TRANSACTION " + strings.Join(wanted, ", "), nil
}

// Begin starts the named branch on a connection without an open transaction. The error is
// [ErrTaken], [ErrOpen], [ErrPooled] or a server error. After an error no branch has started, and
// the connection remains usable unless [Broken] reports true. An earlier SET TRANSACTION does not
// apply to the branch; use the options instead.
func Begin(
	ctx context.Context, conn *sql.Conn, name txn.Name, o BeginOptions,
) (*Branch, error) {
	return start(ctx, &Branch{conn: conn, name: name}, o, "XA START "+xidLiteral(name))
}

// BeginOrdinary is like [Begin], for a transaction without XA, which cannot be prepared. The server
// does not refuse statements that commit, so check each statement with [Classify].
func BeginOrdinary(ctx context.Context, conn *sql.Conn, o BeginOptions) (*Branch, error) {
	// The name is only for the user lock.
	b := &Branch{conn: conn, name: txn.Name{Seq: txn.Seq(rand.Uint64())}, isOrdinary: true}
	// START TRANSACTION would commit an open transaction, which only an uncached check finds.
	o.Cache = nil
	return start(ctx, b, o, beginOrdinary()...)
}

// With autocommit, each statement after an unnoticed end of the transaction would commit. Without
// START TRANSACTION, [Branch.FailIfEnded] would find no transaction after a failed first statement.
func beginOrdinary() []string {
	return []string{"SET autocommit = 0", "START TRANSACTION", branchsql.SetGuard}
}

func start(ctx context.Context, b *Branch, o BeginOptions, statements ...string) (*Branch, error) {
	setting, err := o.setTransactionSQL()
	if err != nil {
		return nil, err
	}
	if setting != "" {
		statements = append([]string{setting}, statements...)
	}
	// Take the user lock before XA START, so a free lock proves that the branch is not attached.
	if err := b.identifyAndLock(ctx, o); err != nil {
		return nil, fmt.Errorf("xabranch: begin %s: %w", b.name, err)
	}
	for i, statement := range statements {
		if i < len(statements)-1 {
			err = exec(ctx, b.conn, statement)
		} else {
			err = b.execWithChecks(ctx, statement)
		}
		if err != nil {
			if !Broken(err) {
				err = errors.Join(err, b.unlockSession(ctx))
			}
			return nil, beginError(b.name, err)
		}
	}
	return b, nil
}

func (b *Branch) identifyAndLock(ctx context.Context, o BeginOptions) error {
	if b.isUnnamed {
		return nil // BeginDelegate has identified the server.
	}
	var isCached bool
	if b.place, isCached = o.Cache.load(b.conn); isCached {
		if err := b.lockSession(ctx, o.Timeout); Number(err) != branchsql.CheckFailed {
			return err
		}
	}
	// Read the identity before XA START. A SERIALIZABLE branch would keep the identity row locked
	// while it is prepared, which would block [Vouch].
	readAt := time.Now()
	b.place, b.setupErr = identifyOutsideTx(ctx, b.conn)
	if b.setupErr == nil {
		o.Cache.store(b.conn, cachedPlace{b.place, readAt})
	} else if !errors.Is(b.setupErr, ErrNoSetup) {
		return b.setupErr
	}
	lockErr := b.lockSession(ctx, o.Timeout)
	if Number(lockErr) != branchsql.CheckFailed {
		return lockErr
	}
	now, err := About(ctx, b.conn)
	if err != nil {
		return err
	}
	if err := now.checkSameSession(b.place); err != nil {
		Discard(b.conn)
		return err
	}
	if now.fingerprint != b.place.fingerprint {
		return fmt.Errorf("a setting of the server has just changed; try again: %w", lockErr)
	}
	return ErrTaken
}

func beginError(name txn.Name, err error) error {
	switch Number(err) {
	case numDuplicateXID:
		return fmt.Errorf("%w: %s (%w)", ErrTaken, name, err)
	case numOutside, numWrongState, numInTransaction:
		return fmt.Errorf("%w (%w)", ErrOpen, err)
	}
	return fmt.Errorf("xabranch: begin %s: %w", name, err)
}

// identifyOutsideTx calls Look and leaves no transaction open, even if autocommit is off.
func identifyOutsideTx(ctx context.Context, conn *sql.Conn) (Place, error) {
	// This statement fails if the caller has an open transaction.
	err := exec(ctx, conn, branchsql.CheckIdle)
	if Number(err) == numInTransaction {
		return Place{}, fmt.Errorf("%w (%w)", ErrOpen, err)
	}
	if err != nil {
		return Place{}, err
	}
	place, err := Look(ctx, conn)
	var missing error
	if errors.Is(err, ErrNoSetup) {
		// Prepare returns the error. The session is identified without the tables.
		missing = err
		place, err = About(ctx, conn)
	}
	if err != nil {
		return place, err
	}
	return place, errors.Join(missing, exec(ctx, conn, branchsql.Commit))
}
