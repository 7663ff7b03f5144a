package pgxtx

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// bindMember encodes the statements of a member for its branches, and returns their size in bytes.
// If a statement cannot be sent, it sets e.bindFailure and keeps only the idempotency key's
// statement. An error ends the transaction.
func bindMember(
	ctx context.Context, branches []*groupBranch, e *entry, wait time.Duration,
) (size int, err error) {
	for _, s := range e.member.allStatements() {
		b := branchOf(branches, s)
		bound, fault, err := b.bindStatement(ctx, s, e.needsParse, wait)
		if err != nil {
			return 0, err
		}
		size += len(s.sql) + sizeOf(bound.values)
		if f := s.checkBinding(fault, size); f != nil {
			e.bindFailure = f
			for i, p := range e.parts {
				e.parts[i].steps = slices.DeleteFunc(p.steps,
					func(s step) bool { return s.statement != e.member.key })
			}
			return 0, nil
		}
		bound.part = &e.parts[b.index]
		bound.part.steps = append(bound.part.steps, bound)
	}
	for i, b := range branches {
		b.endPart(&e.parts[i])
	}
	return size, nil
}

// checkBinding returns a failure if s cannot be sent. fault comes from bindStatement, and size is
// the size of the member up to and including s.
func (s *Statement) checkBinding(fault error, size int) *failure {
	if fault == nil && size > MaxMemberBytes {
		fault = fmt.Errorf("%w: texts and arguments must have at most %d bytes", ErrMember,
			MaxMemberBytes)
	}
	if fault == nil {
		return nil
	}
	return &failure{statement: s, err: s.checkResult(fault, pgconn.CommandTag{}, nil)}
}

// bindStatement encodes a statement. fault fails only the member, and err ends the transaction.
func (b *groupBranch) bindStatement(
	ctx context.Context, s *Statement, needsParse bool, wait time.Duration,
) (bound step, fault, err error) {
	d, fault, err := b.describeSQL(ctx, s.sql, needsParse, wait)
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
		// A column's type may have changed since the statement was prepared.
		return b.bindStatement(ctx, s, true, wait)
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

// endPart appends steps that emulate the member's commit: they check its deferred constraints, and
// reset its settings and constraint modes.
func (b *groupBranch) endPart(p *memberPart) {
	if len(p.steps) == 0 {
		return
	}
	if b.catalog.HasDeferrable {
		last := p.steps[len(p.steps)-1].statement
		p.steps = append(p.steps, step{sql: checkSQL, statement: last, part: p, isCheck: true})
	}
	p.steps = append(p.steps, b.reset...)
}

// describeSQL returns the parameter and result types of sql. fault is the server's parse error, and
// err ends the transaction. needsParse bypasses statements prepared by earlier transactions.
func (b *groupBranch) describeSQL(
	ctx context.Context, sql string, needsParse bool, wait time.Duration,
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
	// Reuse the error, or each member would wait for the same locked table again.
	if fault := b.refused[sql]; fault != nil {
		return nil, fault, nil
	}
	// A parse error aborts the work since the last savepoint, so set the savepoint first.
	if steps := b.rewindSteps(); len(steps) > 0 {
		if err := b.sendBatches(ctx, steps); err != nil {
			return nil, nil, err
		}
	}
	err = b.withConn(func() (err error) {
		cancels, watchErr := b.limitWaits(ctx, wait, func() {
			if mayKeep {
				d, err = b.prepareCached(ctx, sql)
			}
			if d == nil && err == nil {
				d, err = b.pgConn().Prepare(ctx, "", sql, nil)
			}
		})
		if b.isStatementError(err) {
			if cancels > 0 {
				err = newLockWaitError()
			}
			b.needsUndo, b.refused[sql], fault, err = true, err, err, nil
		}
		return errors.Join(err, watchErr)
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

// panicError carries a panic in the code of a member to the goroutine that has called Do.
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
