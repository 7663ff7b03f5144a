package xabranch

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

var (
	setsChecks       = compilePattern(branchsql.SetsChecks)
	setsForStatement = compilePattern(branchsql.SetsForStatement)
	mayWrite         = compilePattern(branchsql.MayWrite)
	readsRowCount    = compilePattern(branchsql.ReadsRowCount)
)

// bulkState keeps MariaDB from inserting in bulk, where an error undoes earlier statements. Package
// branchsql explains the steps.
type bulkState struct {
	// needsOverride is true if a text may have turned unique_checks off.
	needsOverride, isOverridden bool
	// hasCalled is true if a procedure may have turned the checks off.
	hasCalled bool
	// check is the statement that judges an error of the last text, or is empty.
	check string
}

// execWithChecks runs a statement that begins the branch, and leaves unique_checks on.
func (b *Branch) execWithChecks(ctx context.Context, statement string) error {
	err := exec(ctx, b.conn, branchsql.RequireChecks+statement)
	if Number(err) != branchsql.CheckFailed {
		return err
	}
	b.bulk.needsOverride = true
	if err := b.OverrideChecks(ctx, statement); err != nil {
		return err
	}
	return exec(ctx, b.conn, statement)
}

// admitText must precede each text of the application.
func (b *Branch) admitText(ctx context.Context, text string) error {
	if err := b.OverrideChecks(ctx, text); err != nil {
		return err
	}
	return b.GuardChecks(ctx, text)
}

// OverrideChecks turns unique_checks on, if an earlier text may have turned it off. It must
// precede each text of the application, and a delegate's WatchCall.
func (b *Branch) OverrideChecks(ctx context.Context, text string) error {
	if !b.bulk.needsOverride || needsRowCount(b.place.scanText(text).statements) {
		return nil
	}
	if err := exec(ctx, b.conn, branchsql.OverrideChecks); err != nil {
		return err
	}
	b.bulk.needsOverride, b.bulk.isOverridden = false, true
	return nil
}

// GuardChecks prepares for a text that may set unique_checks, so MariaDB does not insert in bulk.
// It must follow OverrideChecks, and the check that a delegate's WatchCall has returned.
func (b *Branch) GuardChecks(ctx context.Context, text string) error {
	if !b.place.MariaDB() {
		return nil
	}
	s := b.place.scanText(text)
	b.bulk.check = ""
	if b.bulk.hasCalled = b.bulk.hasCalled || s.effect == branchsql.Calls; b.bulk.hasCalled {
		b.bulk.check = branchsql.CheckCallBulks
	}
	if !slices.ContainsFunc(s.statements, setsChecks.MatchString) {
		return nil
	}
	isLone := len(s.statements) == 1 && s.effect < branchsql.Hides &&
		setsForStatement.MatchString(s.statements[0])
	b.bulk.needsOverride = b.bulk.needsOverride || !isLone
	if needsRowCount(s.statements) {
		return nil
	}
	if !isLone {
		if err := b.restoreChecks(ctx); err != nil {
			return err
		}
	}
	first := slices.IndexFunc(s.statements, mayWrite.MatchString)
	if first < 0 {
		return nil
	}
	err := exec(ctx, b.conn, branchsql.SetBulkGuard)
	if err != nil && Number(err) != branchsql.NoSavepoints {
		return err
	}
	if err == nil && s.effect < branchsql.Hides &&
		!slices.ContainsFunc(s.statements[first+1:], mayWrite.MatchString) {
		b.bulk.check = branchsql.CheckBulkGuard
		return nil
	}
	b.bulk.check = branchsql.CheckBulks
	return exec(ctx, b.conn, branchsql.CountBulks)
}

// needsRowCount reports whether a text may read the ROW_COUNT() of the previous text.
func needsRowCount(statements []string) bool {
	return len(statements) > 0 && readsRowCount.MatchString(statements[0])
}

// restoreChecks gives the session the application's setting again.
func (b *Branch) restoreChecks(ctx context.Context) error {
	if !b.bulk.isOverridden {
		return nil
	}
	err := exec(ctx, b.conn, branchsql.RestoreChecks)
	b.bulk.isOverridden = err != nil
	return err
}

// checkBulkGuard returns nil unless cause, the error of the last text, has undone earlier work.
func (b *Branch) checkBulkGuard(ctx context.Context, cause error) error {
	check := b.bulk.check
	if check == "" || !slices.Contains(branchsql.BulkErrors, Number(cause)) {
		return nil
	}
	b.bulk.check = ""
	if err := exec(ctx, b.conn, check); err != nil {
		// The application may have handled cause, and would take it for the new error.
		return fmt.Errorf("xabranch: %s; the error was: %v: %w", branchsql.BulkUndone, cause, err)
	}
	return nil
}
