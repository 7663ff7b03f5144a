package pgxtx

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

const (
	savepointSQL = "SAVEPOINT gavel_group"
	undoSQL      = "ROLLBACK TO gavel_group"
	checkSQL     = "SET CONSTRAINTS ALL IMMEDIATE"
)

// step is a statement as it is sent.
type step struct {
	// name is the prepared statement's name. If it is empty, sql is parsed with types.
	name, sql string
	types     []uint32
	values    [][]byte
	formats   []int16
	results   []int16
	// An error is attributed to statement and stored in part. Both are nil for internal steps.
	statement *Statement
	part      *memberPart
	// isCheck is true for a step that only checks the member's deferred constraints.
	isCheck bool
}

// groupBranch is a transaction of a group at one database. Its newest savepoint is after the
// accepted members, unless needsSavepoint is set.
type groupBranch struct {
	*branch
	// index is the position in groupRun.branches.
	index int
	// needsUndo is true if members that were not accepted have run since the savepoint.
	needsUndo, needsSavepoint bool
	catalog                   *catalog
	// marker is the second key of the branch's advisory lock in the class markerLocks.
	marker int32
	// reset holds the steps that restore the transaction's state after each member.
	reset []step
	// described caches the unnamed statements parsed in this transaction. refused caches parse
	// errors.
	described map[string]*pgconn.StatementDescription
	refused   map[string]error
}

// defaultLevelKey is the CustomData key for a connection's default isolation level.
const defaultLevelKey = "github.com/gavel-tx/gavel/client/pgxtx.level"

// joinGroupBranch opens a branch. It fails rather than lower a requested isolation level.
func joinGroupBranch(ctx context.Context, db *DB, index int) (*groupBranch, error) {
	b, err := db.joinBranch(ctx)
	if err != nil {
		return nil, err
	}
	if b.HasWatcher() {
		return nil, fmt.Errorf("%w: GlobalIsolation(Serializable) does not support groups; give "+
			"the group a client with another level", client.ErrOption)
	}
	g := &groupBranch{branch: b, index: index,
		described: map[string]*pgconn.StatementDescription{}, refused: map[string]error{}}
	level := b.beginOpts.Isolation
	if level == "" {
		if level, err = g.loadDefaultLevel(ctx); err != nil {
			return nil, err
		}
	}
	if level != pgbranch.ReadCommitted {
		return nil, fmt.Errorf("%w: a group is READ COMMITTED at each database, and the client or "+
			"%s asks for more; give it a client with Isolation(ReadCommitted)",
			client.ErrOption, db.resource)
	}
	return g, nil
}

func (b *groupBranch) loadDefaultLevel(ctx context.Context) (level pgbranch.Isolation, err error) {
	data := b.pgConn().CustomData()
	if level, ok := data[defaultLevelKey].(pgbranch.Isolation); ok {
		return level, nil
	}
	err = b.withConn(func() error {
		return b.conn.QueryRow(ctx, `SELECT pg_catalog.upper(pg_catalog.current_setting(
			'default_transaction_isolation'))`, pgx.QueryExecModeExec).Scan(&level)
	})
	if err == nil {
		data[defaultLevelKey] = level
	}
	return level, err
}

// withConn runs f with the connection. An error of f ends the transaction.
func (b *groupBranch) withConn(f func() error) (err error) {
	if err := b.acquireConn(); err != nil {
		return err
	}
	b.useConn(func() { err = f() })
	b.releaseConn(readOnlyTag(), err)
	return err
}

func formatMillis(d time.Duration) string {
	return fmt.Sprint(min(d.Milliseconds(), math.MaxInt32))
}

// rewindSteps returns the steps that create, or roll back to, the savepoint after the accepted
// members.
func (b *groupBranch) rewindSteps() (steps []step) {
	if b.needsUndo {
		steps = append(steps, step{sql: undoSQL})
	}
	if b.needsSavepoint {
		steps = append(steps, step{sql: savepointSQL})
	}
	b.needsUndo, b.needsSavepoint = false, false
	return steps
}

// undoPass rolls back the members that were not accepted.
func (b *groupBranch) undoPass(ctx context.Context) error {
	if !b.needsUndo {
		return nil
	}
	return b.sendBatches(ctx, b.rewindSteps())
}

// keepPass makes the last pass part of the transaction.
func (b *groupBranch) keepPass(entries []*entry) {
	for _, e := range entries {
		p := &e.parts[b.index]
		if len(p.steps) > 0 {
			b.needsUndo, b.needsSavepoint = false, true
		}
		if p.mayWrite {
			b.MarkWritten()
			return
		}
	}
}

// resetPart clears a member's previous result at this database, and returns the member's steps.
func (b *groupBranch) resetPart(e *entry) []step {
	p := &e.parts[b.index]
	p.failure, p.isCancelled, p.isUnreached = nil, false, false
	return p.steps
}

// runPass runs members one after the other, up to the first error of the server.
func (b *groupBranch) runPass(ctx context.Context, entries []*entry, wait time.Duration) error {
	n := 0
	for _, e := range entries {
		n += len(b.resetPart(e))
	}
	if n == 0 {
		return nil
	}
	rewind := b.rewindSteps()
	steps := append(make([]step, 0, len(rewind)+n), rewind...)
	for _, e := range entries {
		steps = append(steps, e.parts[b.index].steps...)
	}
	b.needsUndo = true
	return b.sendWithWaitLimit(ctx, wait, steps)
}

// runProbes runs each member directly after the accepted ones.
func (b *groupBranch) runProbes(ctx context.Context, entries []*entry, wait time.Duration) error {
	var batches [][]step
	for _, e := range entries {
		if steps := b.resetPart(e); len(steps) > 0 {
			batches = append(batches, append(b.rewindSteps(), steps...))
			b.needsUndo = true
		}
	}
	if len(batches) == 0 {
		return nil
	}
	return b.sendWithWaitLimit(ctx, wait, batches...)
}

// sendWithWaitLimit is like sendBatches, but limits each lock wait.
func (b *groupBranch) sendWithWaitLimit(
	ctx context.Context, wait time.Duration, batches ...[]step,
) error {
	var err error
	cancels, watchErr := b.limitWaits(ctx, wait, func() { err = b.sendBatches(ctx, batches...) })
	markCancelledWaits(batches, cancels)
	return errors.Join(err, watchErr)
}

// sendBatches sends batches in one round trip. After an error the server skips the rest of a batch.
// The failures of members are recorded in their parts; any other error is returned.
func (b *groupBranch) sendBatches(ctx context.Context, batches ...[]step) error {
	return b.withConn(func() error {
		p := b.pgConn().StartPipeline(ctx)
		for _, batch := range batches {
			for _, s := range batch {
				if s.name != "" {
					p.SendQueryPrepared(s.name, s.values, s.formats, s.results)
				} else {
					p.SendQueryParams(s.sql, s.values, s.types, s.formats, s.results)
				}
			}
			p.SendPipelineSync()
		}
		err := p.Flush()
		for _, batch := range batches {
			if err == nil {
				err = b.readBatch(p, batch)
			}
		}
		if closeErr := p.Close(); err == nil {
			err = closeErr
		}
		return err
	})
}

func (b *groupBranch) readBatch(p *pgconn.Pipeline, batch []step) error {
	for i := range batch {
		s := &batch[i]
		tag, readErr, err := b.readStep(p, s)
		if err != nil && (s.part == nil || !b.isStatementError(err)) {
			return err
		}
		if s.part != nil && s.part.failure == nil && (err != nil || !s.isCheck) {
			if cause := s.statement.checkResult(err, tag, readErr); cause != nil {
				s.part.failure = &failure{s.statement, cause, s.name != ""}
			}
			s.part.mayWrite = s.part.mayWrite || !tag.Select()
		}
		if err != nil {
			s.part.isCancelled = pgbranch.SQLState(err) == codeCancelled
			markUnreached(batch[i+1:])
			break
		}
	}
	_, err := p.GetResults() // the Sync
	return err
}

func markUnreached(steps []step) {
	for _, s := range steps {
		if s.part != nil {
			s.part.isUnreached = true
		}
	}
}

// readStep reads the result of a step. readErr is the error of the application's read function.
func (b *groupBranch) readStep(
	p *pgconn.Pipeline, s *step,
) (tag pgconn.CommandTag, readErr, err error) {
	result, err := p.GetResults()
	if err != nil {
		return tag, nil, err
	}
	reader, ok := result.(*pgconn.ResultReader)
	if !ok {
		return tag, nil, fmt.Errorf("%w: %T in place of a result", pgbranch.ErrProtocol, result)
	}
	if s.statement != nil && s.statement.read != nil && !s.isCheck {
		readErr = catchPanic(func() error {
			return s.statement.read(pgx.RowsFromResultReader(b.conn.Conn().TypeMap(), reader))
		})
	}
	tag, err = reader.Close()
	return tag, readErr, err
}

// isStatementError reports whether the server has refused a statement, and the session is still
// open.
func (b *groupBranch) isStatementError(err error) bool {
	_, isServer := errors.AsType[*pgconn.PgError](err)
	return isServer && !b.pgConn().IsClosed()
}

// closeAfterUse keeps the connection, with its prepared statements, from going back to the pool.
func (b *groupBranch) closeAfterUse() { b.deallocated = true }
