package pgbranch_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// prepareMarked writes, reads the mark, runs more SQL, and prepares for a finisher.
func (s *session) prepareMarked(sql, finisher string) (txn.Name, pgbranch.Mark, pgbranch.Verdict) {
	s.t.Helper()
	s.write()
	mark, err := pgbranch.MarkTransaction(s.t.Context(), s.PgConn, true)
	if err != nil {
		s.t.Fatal(err)
	}
	s.run(sql)
	name := newName()
	rollbackLater(s.t, name)
	return name, mark, s.prepareWith(name,
		pgbranch.PrepareOptions{Mark: mark, Owner: txn.Owner{Finisher: finisher}})
}

func TestMarkedBranchIsAskedLess(t *testing.T) {
	s := open(t, srv, "postgres")
	s.makeReady(true)
	for i, finisher := range []string{"postgres", ""} {
		_, mark, v := s.prepareMarked("SELECT 1", finisher)
		if v.Vote != txn.VoteYes || v.Evidence.Identity != mark.Identity ||
			v.Evidence.XID != mark.XID || v.Evidence.LSN == 0 {
			t.Fatalf("%+v, with the mark %+v", v, mark)
		}
		if runs := s.run("SELECT generic_plans + custom_plans FROM pg_prepared_statements " +
			"WHERE name = 'gavel_marked'"); runs != strconv.Itoa(i+1) {
			t.Errorf("the short statement has run %s times", runs)
		}
	}
}

func TestMarkedBranchNeedsItsFinisher(t *testing.T) {
	s := open(t, srv, "postgres")
	s.makeReady(true)
	for _, finisher := range []string{"pg_monitor", "no_such_role"} {
		name, _, v := s.prepareMarked("SELECT 1", finisher)
		if v.Vote != txn.VoteNo || !errors.Is(v.Err, pgbranch.ErrOwner) || s.listed(name) {
			t.Errorf("%s: %+v", finisher, v)
		}
	}
}

func TestMarkOfAnotherTransactionIsNoEvidence(t *testing.T) {
	s := open(t, srv, "postgres")
	s.makeReady(true)
	if _, _, v := s.prepareMarked("COMMIT AND CHAIN", "postgres"); v.Vote != txn.VoteUnknown {
		t.Errorf("%+v", v)
	}
}
