package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

var _ participant.Isolator = (*Resource)(nil)

// validateSQL takes an array of marks. PostgreSQL ignores the relevant conflicts of a READ ONLY
// transaction. It keeps the conflicts of a committed transaction, which could fail other writers.
const validateSQL = `BEGIN ISOLATION LEVEL SERIALIZABLE READ WRITE;
	SELECT gavel.validate_marks('{"%s"}'); ROLLBACK`

// canValidateSQL reads the catalog, because a failed call would fill the server log.
const canValidateSQL = `SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
	WHERE nspname = 'gavel' AND proname = 'validate_marks'
	AND has_schema_privilege(n.oid, 'USAGE') AND has_function_privilege(p.oid, 'EXECUTE')`

// withoutReadsSQL takes a prepared name, and returns a row if that branch has no predicate lock. A
// recovered branch has the virtual ID -1/XID, and gives no row.
const withoutReadsSQL = `WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE pid IS NULL)
	SELECT FROM pg_prepared_xacts JOIN locks own ON own.transactionid = transaction
	WHERE gid = '%s' AND NOT starts_with(own.virtualtransaction, '-') AND NOT EXISTS (SELECT
		FROM locks WHERE mode = 'SIReadLock' AND virtualtransaction = own.virtualtransaction)`

// markPattern accepts only marks that are safe in validateSQL, and whose position can be parsed.
var markPattern = regexp.MustCompile(`^[0-9a-f]{1,16}\(\d{1,9},[1-9]\d{0,3}\)$`)

var errNoMarks = fmt.Errorf("%w: the coordinator's role cannot call gavel.validate_marks; run "+
	"gavel init again with --application, or grant that role USAGE on the schema gavel "+
	"and EXECUTE on the function",
	errors.ErrUnsupported)

// ValidateMarks implements participant.Isolator.
func (r *Resource) ValidateMarks(ctx context.Context, marks []string) (valid []bool, err error) {
	if len(marks) > participant.MaxBatch {
		return nil, ErrBatch
	}
	err = r.validators.Use(ctx, func(s *session) (err error) {
		if r.isAtOldPrimary(s) {
			return errOldPrimary
		}
		if name, err := txn.ParseName(strings.Join(marks, " ")); err == nil {
			rows, err := queryRows(ctx, s.PgConn, fmt.Sprintf(withoutReadsSQL, name))
			valid = []bool{len(rows) > 0}
			return err
		}
		if !s.hasMarkSeed || len(marks) == 0 {
			err = s.createMarkSeed(ctx)
		}
		if err == nil && len(marks) > 0 {
			valid, err = s.readMarks(ctx, slices.Clone(marks))
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("postgres: validate branches: %w", err)
	}
	return valid, nil
}

var errOldPrimary = errors.New("the session is connected to an old primary")

// isAtOldPrimary reports whether another session has seen a failover of the server of s.
func (r *Resource) isAtOldPrimary(s *session) bool {
	_, seen := r.Seen()
	return s.timeline < seen.Timeline
}

// createMarkSeed checks the set-up, and replaces a seed that a crash has removed.
func (s *session) createMarkSeed(ctx context.Context) error {
	rows, err := queryRows(ctx, s.PgConn, canValidateSQL)
	if err == nil && len(rows) == 0 {
		err = errNoMarks
	}
	if err == nil {
		_, err = queryRows(ctx, s.PgConn, "SELECT gavel.validate_marks('{}')")
	}
	s.hasMarkSeed = err == nil
	return err
}

// readMarks modifies marks.
func (s *session) readMarks(ctx context.Context, marks []string) ([]bool, error) {
	for i, mark := range marks {
		if !markPattern.MatchString(mark) {
			// A mark has no prefix if the table of the seed was empty.
			marks[i], s.hasMarkSeed = "", false
		}
	}
	results, err := queryAll(ctx, s.PgConn, fmt.Sprintf(validateSQL, strings.Join(marks, `","`)))
	if err != nil {
		s.hasMarkSeed = false // The next call checks the set-up again.
		return nil, err
	}
	if len(results[1]) != len(marks) {
		return nil, pgbranch.ErrProtocol
	}
	valid := make([]bool, len(marks))
	for i, row := range results[1] {
		valid[i] = row[0] == "t"
	}
	return valid, nil
}
