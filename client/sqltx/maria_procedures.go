package sqltx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// XA refuses START TRANSACTION, COMMIT, ROLLBACK and DDL. A handler for SQLEXCEPTION can
// hide that error, and skip the procedure's work. The session counts the refused statements too, so
// a branch compares the counters before its first CALL and at its end.

var errProcedureBoundary = errors.New("sqltx: a procedure has run START TRANSACTION, COMMIT, " +
	"ROLLBACK or DDL, so its work may be incomplete; remove these statements from it")

// mayCallProcedure also matches within literals, which only costs two queries.
func mayCallProcedure(text string) bool { return containsWord(text, "BEGIN", "CALL", "EXECUTE") }

func containsWord(text string, words ...string) bool {
	isBoundary := func(r rune) bool { return r != '_' && !unicode.IsLetter(r) }
	for word := range strings.FieldsFuncSeq(text, isBoundary) {
		if slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(word, w) }) {
			return true
		}
	}
	return false
}

func (s *mariaSession) watchProcedures(ctx context.Context, text string) (err error) {
	if xabranch.MayEnd(text) && s.boundaries == "" &&
		mayCallProcedure(text) {
		s.boundaries, err = s.readBoundaries(ctx)
	}
	return err
}

// judgeBeforeEnd is judgeError for a branch that has run its last statement.
func (s *mariaSession) judgeBeforeEnd(ctx context.Context) error {
	err := s.judgeError(ctx)
	if err == nil && s.delegate != nil {
		err = s.checkGuard(ctx)
		s.xa.Fail(err)
		return err
	}
	if err != nil || s.boundaries == "" {
		return err
	}
	now, err := s.readBoundaries(ctx)
	if err == nil && now != s.boundaries {
		err = errProcedureBoundary
	}
	s.xa.Fail(err)
	return err
}

func (s *mariaSession) readBoundaries(ctx context.Context) (string, error) {
	ctx, end := s.proxy.withStop(ctx)
	defer end()
	rows, err := s.conn.QueryContext(ctx, xabranch.CountEndsSQL)
	if err != nil {
		return "", fmt.Errorf("sqltx: read the session's counters: %w", err)
	}
	defer rows.Close()
	var counters, name, count string
	for err == nil && rows.Next() {
		err = rows.Scan(&name, &count)
		counters += name + count
	}
	return counters, errors.Join(err, rows.Err())
}
