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
// If one cannot be sent, that is the entry's bindFailure, and only its key is left to run. An error
// ends the transaction.
func bindMember(
	ctx context.Context, branches []*groupBranch, e *entry, wait time.Duration,
) (size int, err error) {
	for _, s := range e.member.all() {
		b := branchOf(branches, s)
		bound, fault, err := b.bind(ctx, s, e.needsParse, wait)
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
	for i, b := range branches {
		b.endPart(&e.parts[i])
	}
	return size, nil
}

// bind encodes a statement. fault is why that cannot be, and err ends the transaction.
func (b *groupBranch) bind(
	ctx context.Context, s *Statement, needsParse bool, wait time.Duration,
) (bound step, fault, err error) {
	d, fault, err := b.describe(ctx, s.sql, needsParse, wait)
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
		return b.bind(ctx, s, true, wait)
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

// endPart appends what a commit would do for the member: its deferred constraints are checked, and
// then its settings and modes of constraints end.
func (b *groupBranch) endPart(p *part) {
	if len(p.steps) == 0 {
		return
	}
	if b.catalog.HasDeferrable {
		last := p.steps[len(p.steps)-1].statement
		p.steps = append(p.steps, step{sql: checkSQL, statement: last, part: p, isCheck: true})
	}
	p.steps = append(p.steps, b.reset...)
}

// describe returns the types of a text. fault is the server's refusal of it, and err ends the
// transaction. With needsParse, it uses nothing from earlier transactions.
func (b *groupBranch) describe(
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
	// Each member would wait for a locked table again.
	if fault := b.refused[sql]; fault != nil {
		return nil, fault, nil
	}
	// A refusal fails the transaction back to its savepoint.
	if steps := b.rewind(); len(steps) > 0 {
		if err := b.send(ctx, steps); err != nil {
			return nil, nil, err
		}
	}
	err = b.use(func() (err error) {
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
