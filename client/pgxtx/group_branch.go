package pgxtx

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

const (
	// turnLocks is the class of the advisory locks (class, hash of a group's name). It is negative,
	// and the classes of tags are not.
	turnLocks = -0x67727073
	// statementShare is how many statements, or waits for the turn, fit into a group's timeout.
	statementShare = 10

	// limitsSQL takes the wait for a lock and the time of a statement, as SQL texts.
	limitsSQL = `SELECT pg_catalog.set_config('lock_timeout', %s, true),
		CASE WHEN pg_catalog.current_setting('statement_timeout') = '0'
		THEN pg_catalog.set_config('statement_timeout', %s, true) END`
	savepointSQL = "SAVEPOINT gavel_group"
	undoSQL      = "ROLLBACK TO gavel_group"
	deferSQL     = "SET CONSTRAINTS ALL DEFERRED"
	checkSQL     = "SET CONSTRAINTS ALL IMMEDIATE"
)

// step is a statement as it is sent.
type step struct {
	// name is that of the prepared statement. Without one, sql is parsed with the types.
	name, sql string
	types     []uint32
	values    [][]byte
	formats   []int16
	results   []int16
	// statement is blamed for an error, which part receives. Both are nil for the group's steps.
	statement *Statement
	part      *part
	// isCheck: the step only checks the constraints that the statement may have left.
	isCheck bool
}

// groupBranch is a transaction of a group at one database. Its newest savepoint is after the
// accepted members, unless needsSavepoint is set.
type groupBranch struct {
	*branch
	// index is that of the database in the group.
	index int
	// needsUndo: members have run that were not accepted.
	needsUndo, needsSavepoint bool
	lockTimeout               time.Duration
	// described are the texts that were parsed in this transaction, and are sent without a name.
	// refused are those that the server could not parse.
	described map[string]*pgconn.StatementDescription
	refused   map[string]error
}

// defaultLevelKey is where a connection keeps its default isolation level.
const defaultLevelKey = "github.com/gavel-tx/gavel/client/pgxtx.level"

// joinGroupBranch opens a branch. It refuses to weaken an isolation level that was asked for.
func joinGroupBranch(ctx context.Context, db *DB, index int) (*groupBranch, error) {
	b, err := db.joinBranch(ctx)
	if err != nil {
		return nil, err
	}
	g := &groupBranch{branch: b, index: index,
		described: map[string]*pgconn.StatementDescription{}, refused: map[string]error{}}
	level := b.beginOpts.Isolation
	if level == "" {
		if level, err = g.loadDefaultLevel(ctx); err != nil {
			return nil, err
		}
	}
	if level != pgbranch.ReadCommitted || b.Barrier != nil {
		return nil, fmt.Errorf("%w: a group is READ COMMITTED at each database, and the client or "+
			"%s asks for more; give it a client with only Isolation(ReadCommitted)",
			client.ErrOption, db.resource)
	}
	return g, nil
}

func (b *groupBranch) loadDefaultLevel(ctx context.Context) (level pgbranch.Isolation, err error) {
	data := b.pgConn().CustomData()
	if level, ok := data[defaultLevelKey].(pgbranch.Isolation); ok {
		return level, nil
	}
	err = b.use(func() error {
		return b.conn.QueryRow(ctx, `SELECT pg_catalog.upper(pg_catalog.current_setting(
			'default_transaction_isolation'))`, pgx.QueryExecModeExec).Scan(&level)
	})
	if err == nil {
		data[defaultLevelKey] = level
	}
	return level, err
}

// use runs f with the connection. An error of f ends the transaction.
func (b *groupBranch) use(f func() error) (err error) {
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

// begin begins the branch, with its first savepoint. The turn lasts until the branch has ended,
// also over PREPARE.
func (b *groupBranch) begin(
	ctx context.Context, cfg GroupConfig, takesTurn bool, lockTimeout time.Duration,
) error {
	limit := formatMillis(cfg.Timeout / statementShare)
	sql := pgbranch.BeginSQL(b.beginOpts)
	if takesTurn {
		sql += fmt.Sprintf("; SET LOCAL lock_timeout = %s; "+
			"SELECT pg_catalog.pg_advisory_xact_lock(%d, %d)",
			limit, turnLocks, crc32.ChecksumIEEE([]byte(cfg.Name))>>1)
	}
	// Setup may end in a comment.
	sql += "; " + cfg.Setup[b.db.resource] + "\n; " +
		fmt.Sprintf(limitsSQL, "'"+formatMillis(lockTimeout)+"'", "'"+limit+"'") +
		"; " + checkSQL + "; " + savepointSQL
	b.lockTimeout = lockTimeout
	err := b.use(func() error { return b.beginBy(ctx, sql) })
	if takesTurn && (isLockWait(err) || pgbranch.SQLState(err) == codeCancelled) {
		return fmt.Errorf("%w: %w", errNoTurn, err)
	}
	return err
}

// rewind returns the steps that lead to a savepoint after the accepted members, with this wait.
func (b *groupBranch) rewind(lockTimeout time.Duration) (steps []step) {
	if b.needsUndo {
		steps = append(steps, step{sql: undoSQL})
	}
	// A rollback to a savepoint takes back the settings after it.
	if lockTimeout != b.lockTimeout {
		steps = append(steps, step{sql: "SET LOCAL lock_timeout = " + formatMillis(lockTimeout)})
		b.lockTimeout, b.needsSavepoint = lockTimeout, true
	}
	if b.needsSavepoint {
		steps = append(steps, step{sql: savepointSQL})
	}
	b.needsUndo, b.needsSavepoint = false, false
	return steps
}

// undo takes back the members that were not accepted.
func (b *groupBranch) undo(ctx context.Context) error {
	if !b.needsUndo {
		return nil
	}
	return b.exchange(ctx, b.rewind(b.lockTimeout))
}

// keep makes the last pass part of the transaction.
func (b *groupBranch) keep(entries []*entry) {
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

// resetPart forgets the last run of a member here, and returns its steps.
func (b *groupBranch) resetPart(e *entry) []step {
	p := &e.parts[b.index]
	p.failure, p.isUnreached = nil, false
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
	rewind := b.rewind(wait)
	steps := append(make([]step, 0, len(rewind)+n), rewind...)
	for _, e := range entries {
		steps = append(steps, e.parts[b.index].steps...)
	}
	b.needsUndo = true
	return b.exchange(ctx, steps)
}

// runProbes runs each member directly after the accepted ones.
func (b *groupBranch) runProbes(ctx context.Context, entries []*entry, wait time.Duration) error {
	var batches [][]step
	for _, e := range entries {
		if steps := b.resetPart(e); len(steps) > 0 {
			batches = append(batches, append(b.rewind(wait), steps...))
			b.needsUndo = true
		}
	}
	if len(batches) == 0 {
		return nil
	}
	return b.exchange(ctx, batches...)
}

// exchange sends batches in one round trip. After an error the server skips the rest of a batch.
// The failures of members are noted in their parts; any other error is returned.
func (b *groupBranch) exchange(ctx context.Context, batches ...[]step) error {
	return b.use(func() error {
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
			if why := s.statement.explain(err, tag, readErr); why != nil {
				s.part.failure = &failure{s.statement, why, s.name != ""}
			}
			s.part.mayWrite = s.part.mayWrite || !tag.Select()
		}
		if err != nil {
			for _, skipped := range batch[i+1:] {
				skipped.part.isUnreached = true
			}
			break
		}
	}
	_, err := p.GetResults() // the Sync
	return err
}

// readStep reads the answer to a step. readErr is that of the application's function.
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

// isStatementError reports whether the server has refused a statement, and the session goes on.
func (b *groupBranch) isStatementError(err error) bool {
	_, isServer := errors.AsType[*pgconn.PgError](err)
	return isServer && !b.pgConn().IsClosed()
}

// closeAfterUse keeps the connection, with its prepared statements, from going back to the pool.
func (b *groupBranch) closeAfterUse() { b.deallocated = true }
