package sqltx

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// TestPureAnswersToCommit: only two answers tell how a transaction ended.
func TestPureAnswersToCommit(t *testing.T) {
	answer := func(tags ...string) (answers []*pgconn.Result) {
		for _, tag := range tags {
			answers = append(answers, &pgconn.Result{CommandTag: pgconn.NewCommandTag(tag)})
		}
		return answers
	}
	if err := checkCommitResult(answer("COMMIT")); err != nil {
		t.Error(err)
	}
	if err := checkCommitResult(answer("ROLLBACK")); !errors.Is(err, pgx.ErrTxCommitRollback) {
		t.Error(err)
	}
	for _, tags := range [][]string{nil, {""}, {"SELECT 1"}, {"COMMIT", "COMMIT"}} {
		err := checkCommitResult(answer(tags...))
		if err == nil || errors.Is(err, pgx.ErrTxCommitRollback) {
			t.Errorf("answers %q: %v, want an unknown outcome", tags, err)
		}
	}
}
