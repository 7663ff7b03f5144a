package postgres

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

func TestOnlyTwoTagsDecideACommit(t *testing.T) {
	for tag, want := range map[string]error{"COMMIT": nil, "ROLLBACK": pgx.ErrTxCommitRollback,
		"": pgbranch.ErrProtocol, "SELECT 1": pgbranch.ErrProtocol} {
		if err := checkCommitTag(tag); !errors.Is(err, want) {
			t.Errorf("tag %q: %v, want %v", tag, err, want)
		}
	}
}
