package xabranch

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/participant/mysql/internal/branchsql"
)

var (
	bulkTarget      = compilePattern(branchsql.BulkTarget)
	writesNothing   = compilePattern(branchsql.WritesNothing)
	overridesChecks = compilePattern(branchsql.OverridesChecks)
	rollbackTo      = compilePattern(branchsql.RollbackTo)
)

// bulkInserts finds out whether an error has made MariaDB undo earlier statements. Package
// branchsql explains the check. The zero value is ready for a new transaction.
type bulkInserts struct {
	// isFilled has the targets of earlier statements, and reports which have passed the check.
	isFilled map[string]bool
	// last is the target of the last text, if that text is a single INSERT or LOAD.
	last string
	// hadWork is true if work precedes the last statement, and hasWork includes that statement.
	hadWork, hasWork bool
	overridesChecks  bool
}

// RecordText must precede each text of the application, if [Branch.FailIfEnded] judges its errors.
func (b *Branch) RecordText(text string) {
	if b.place.MariaDB() {
		b.bulk.record(b.place.scanText(text))
	}
}

// findTarget returns "" for a statement that is no INSERT or LOAD.
func findTarget(statement string) string {
	if match := bulkTarget.FindStringSubmatch(trimPrefix(statement)); match != nil {
		return cmp.Or(match[1], branchsql.UnknownTarget)
	}
	return ""
}

func (b *bulkInserts) record(text scannedText) {
	b.keepLast()
	b.overridesChecks = slices.ContainsFunc(text.statements, overridesChecks.MatchString)
	for _, statement := range text.statements {
		b.keepLast()
		b.last = findTarget(statement)
		b.hasWork = b.hasWork || !writesNothing.MatchString(trimPrefix(statement))
	}
	if text.effect >= branchsql.Hides {
		b.keepLast()
		b.last = branchsql.UnknownTarget
		b.keepLast()
	} else if len(text.statements) == 1 && rollbackTo.MatchString(text.statements[0]) {
		clear(b.isFilled)
	}
}

// keepLast counts the last statement as earlier work.
func (b *bulkInserts) keepLast() {
	if b.isFilled == nil {
		b.isFilled = map[string]bool{}
	}
	if b.last != "" && !b.isFilled[b.last] {
		b.isFilled[b.last] = false
	}
	b.last, b.hadWork = "", b.hasWork
}

// check returns nil if cause, the error of the last text, has undone only its own statement.
func (b *bulkInserts) check(ctx context.Context, conn *sql.Conn, cause error) error {
	var suspects []string
	for target, isFilled := range b.isFilled {
		if !isFilled {
			suspects = append(suspects, target)
		}
	}
	if _, isKnown := b.isFilled[b.last]; !isKnown && b.last != "" &&
		!slices.Contains(branchsql.BadRows, Number(cause)) {
		suspects = append(suspects, b.last)
	}
	if slices.Contains(branchsql.BulkErrors, Number(cause)) {
		suspects = append(suspects, branchsql.UnknownTarget)
	}
	b.last = ""
	if !b.hadWork || len(suspects) == 0 {
		return nil
	}
	if !b.overridesChecks {
		if err := exec(ctx, conn, branchsql.CheckNoBulk); Number(err) != branchsql.CheckFailed {
			return err
		}
	}
	for _, target := range suspects {
		if err := exec(ctx, conn, branchsql.Fill(branchsql.CheckFilled, target, "0")); err != nil {
			// The application may have handled cause, and would take it for the new error.
			return fmt.Errorf("xabranch: %s; the error was: %v; check %s: %w",
				branchsql.BulkUndone, cause, target, err)
		}
		b.isFilled[target] = true
	}
	return nil
}
