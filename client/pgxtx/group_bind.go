package pgxtx

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// bindMember encodes the statements of a member for its branches, and returns their size in bytes.
// If one cannot be sent, that is the entry's bindFailure, and only its key is left to run. An error
// ends the transaction.
func bindMember(ctx context.Context, branches []*groupBranch, e *entry) (size int, err error) {
	for _, s := range e.member.all() {
		b := branchOf(branches, s)
		bound, fault, err := b.bind(ctx, s, e.needsParse)
		if err != nil {
			return 0, err
		}
		if size += len(s.sql) + sizeOf(bound.values); fault == nil && size > MaxMemberBytes {
			fault = fmt.Errorf("%w: texts and arguments must have at most %d bytes", ErrMember,
				MaxMemberBytes)
		}
		if fault != nil {
			e.bindFailure = &failure{statement: s, err: s.explain(fault, pgconn.CommandTag{}, nil)}
			for i, p := range e.parts {
				e.parts[i].steps = slices.DeleteFunc(p.steps,
					func(s step) bool { return s.statement != e.member.key })
			}
			return 0, nil
		}
		bound.part = &e.parts[b.index]
		bound.part.steps = append(bound.part.steps, bound)
	}
	for i := range e.parts {
		if last, n := e.parts[i].countStatements(); n > 1 {
			e.parts[i].deferConstraints(last)
		}
	}
	return size, nil
}

// bind encodes a statement. fault is why that cannot be, and err ends the transaction.
func (b *groupBranch) bind(
	ctx context.Context, s *Statement, needsParse bool,
) (bound step, fault, err error) {
	d, fault, err := b.describe(ctx, s.sql, needsParse)
	if fault != nil || err != nil {
		return bound, fault, err
	}
	if needsParse {
		old := b.preparedTexts()[s.sql]
		if old != nil && !slices.Equal(old.ParamOIDs, d.ParamOIDs) {
			b.closeAfterUse()
		}
	}
	if bound, fault = b.encode(d, s); fault != nil && d.Name != "" {
		// A column may have another type by now.
		return b.bind(ctx, s, true)
	}
	return bound, fault, nil
}

func branchOf(branches []*groupBranch, s *Statement) *groupBranch {
	return branches[slices.IndexFunc(branches, func(b *groupBranch) bool { return b.db == s.db })]
}

func sizeOf(values [][]byte) (size int) {
	for _, v := range values {
		size += len(v)
	}
	return size
}

// countStatements counts those of the application, and returns the last of them.
func (p *part) countStatements() (last *Statement, n int) {
	for _, s := range p.steps {
		if !s.statement.isOwn {
			last, n = s.statement, n+1
		}
	}
	return last, n
}

// deferConstraints lets several writes of a member satisfy a deferrable constraint together. It is
// checked before the next member, which could otherwise repair the violation.
func (p *part) deferConstraints(last *Statement) {
	p.isDeferred = true
	p.steps = slices.Concat([]step{{sql: deferSQL, statement: last, part: p, isCheck: true}},
		p.steps, []step{{sql: checkSQL, statement: last, part: p, isCheck: true}})
}

// describe returns the types of a text. fault is the server's refusal of it, and err ends the
// transaction. With needsParse, it uses nothing from earlier transactions.
func (b *groupBranch) describe(
	ctx context.Context, sql string, needsParse bool,
) (d *pgconn.StatementDescription, fault, err error) {
	mayKeep := b.mode.usesPrepared && !needsParse
	if mayKeep {
		d = b.preparedTexts()[sql]
	}
	if d == nil {
		d = b.described[sql]
	}
	if d != nil {
		return d, nil, nil
	}
	// Each member would wait for a locked table again.
	if fault := b.refused[sql]; fault != nil {
		return nil, fault, nil
	}
	// A refusal fails the transaction back to its savepoint.
	if steps := b.rewind(b.lockTimeout); len(steps) > 0 {
		if err := b.exchange(ctx, steps); err != nil {
			return nil, nil, err
		}
	}
	err = b.use(func() (err error) {
		if mayKeep {
			d, err = b.prepareCached(ctx, sql)
		}
		if d == nil && err == nil {
			d, err = b.pgConn().Prepare(ctx, "", sql, nil)
		}
		if b.isStatementError(err) {
			b.needsUndo, b.refused[sql], fault, err = true, err, err, nil
		}
		return err
	})
	if fault == nil && err == nil && d.Name == "" {
		b.described[sql] = d
	}
	return d, fault, err
}

func (b *groupBranch) encode(d *pgconn.StatementDescription, s *Statement) (step, error) {
	var q pgx.ExtendedQueryBuilder
	err := catchPanic(func() error { return q.Build(b.conn.Conn().TypeMap(), d, s.args) })
	if s.formats != nil {
		q.ResultFormats = s.formats
	}
	return step{name: d.Name, sql: s.sql, types: d.ParamOIDs, values: q.ParamValues,
		formats: q.ParamFormats, results: q.ResultFormats, statement: s}, err
}

// queueMember queues a member at branches that have not begun, as [DB.Queue] would. It reports
// false, and has queued nothing, if a statement needs more than that.
func queueMember(
	ctx context.Context, branches []*groupBranch, m *Member, lockTimeout, timeout time.Duration,
) bool {
	// A delegate decides by the queued path, also without statements.
	if slices.ContainsFunc(branches, func(b *groupBranch) bool { return !b.mode.usesPrepared }) {
		return false
	}
	queues, size := make([][]pgbranch.Work, len(branches)), 0
	for _, s := range m.all() {
		b := branchOf(branches, s)
		// To parse a new text can mean to wait for a lock, without a limit.
		d := b.preparedTexts()[s.sql]
		if d == nil || len(d.Fields) > 0 || s.read != nil || !isQueueable(s.sql) {
			return false
		}
		if queues[b.index] == nil {
			limits, ok := b.encodeLimits(ctx, lockTimeout, timeout/statementShare)
			if !ok {
				return false
			}
			queues[b.index] = []pgbranch.Work{limits}
		}
		bound, err := b.encode(d, s)
		size += sizeOf(bound.values)
		if err != nil || size > maxQueuedBytes || len(queues[b.index]) == maxQueued {
			return false
		}
		queues[b.index] = append(queues[b.index], pgbranch.Work{Statement: d.Name,
			Parameters: bound.values, Formats: bound.formats, Exactly: s.exactly})
	}
	for i, queue := range queues {
		if b := branches[i]; queue != nil {
			b.queue = queue
			b.checksRowCount = slices.ContainsFunc(queue,
				func(w pgbranch.Work) bool { return w.Exactly != anyRows })
			b.MarkWritten()
		}
	}
	return true
}

var boundLimitsSQL = fmt.Sprintf(limitsSQL, "$1", "$2")

// encodeLimits returns limitsSQL for the queue. After a failure the branch can only roll back.
func (b *groupBranch) encodeLimits(
	ctx context.Context, lockTimeout, statementTimeout time.Duration,
) (w pgbranch.Work, ok bool) {
	var d *pgconn.StatementDescription
	err := b.use(func() (err error) {
		d, err = b.prepareCached(ctx, boundLimitsSQL)
		return err
	})
	if d == nil || err != nil {
		return w, false
	}
	return pgbranch.Work{Statement: d.Name, Exactly: anyRows, Parameters: [][]byte{
		[]byte(formatMillis(lockTimeout)), []byte(formatMillis(statementTimeout))}}, true
}

// panicError takes a panic in the code of a member to the goroutine that has called Do.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return fmt.Sprintf("%v\n\n%s", e.value, e.stack) }

func catchPanic(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{value, debug.Stack()}
		}
	}()
	return f()
}
