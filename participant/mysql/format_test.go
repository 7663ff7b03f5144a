//go:build integration || soak

package mysql_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/txn"
)

// A branch that logs statements votes No, by the value of its own session and by that of the
// sessions that would have to finish it (MariaDB 10.11).
func TestStatementLogVotesNo(t *testing.T) {
	s := startBare(t, "log-bin=b", "binlog-format=MIXED")
	if err := setUp(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	root := connect(t, s, "root", "bank")
	vote := func(format string) xabranch.Verdict {
		app, name := connect(t, s, "root", "bank"), newName()
		app.run("SET SESSION binlog_format = '" + format + "'")
		return app.begin(name, name.String()).Prepare(t.Context(), xabranch.PrepareOptions{})
	}
	for _, c := range []struct {
		global, session string
		want            txn.Vote
		err             error
		say             string
	}{
		{"MIXED", "MIXED", txn.VoteYes, nil, ""},
		{"MIXED", "ROW", txn.VoteYes, nil, ""},
		{"MIXED", "STATEMENT", txn.VoteNo, xabranch.ErrSessionStatementLog,
			"SET SESSION binlog_format = 'ROW'"},
		{"STATEMENT", "ROW", txn.VoteNo, xabranch.ErrStatementLog,
			"SET GLOBAL binlog_format = 'ROW'"},
		{"STATEMENT", "STATEMENT", txn.VoteNo, xabranch.ErrStatementLog,
			"SET GLOBAL binlog_format = 'ROW'"},
	} {
		root.run("SET GLOBAL binlog_format = '" + c.global + "'")
		v := vote(c.session)
		if v.Vote != c.want || !errors.Is(v.Err, c.err) || !strings.Contains(v.Reason, c.say) {
			t.Errorf("server %s, session %s: vote %v (%s), want %v (%s)", c.global, c.session,
				v.Vote, v.Reason, c.want, c.say)
		}
	}
}

// What was prepared before a server began to log statements waits, with the reason, and is finished
// by the same adapter once that was corrected.
func TestStatementLogIsFoundAndOutlived(t *testing.T) {
	s := startBare(t, "log-bin=b", "binlog-format=ROW", "sync-binlog=1")
	if err := setUp(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	b := prepared(t, s, "bank")
	root := connect(t, s, "root", "bank")
	root.run("SET GLOBAL binlog_format = 'STATEMENT'")
	if d, found := describe(t, config(s)); d.Identity.IsZero() ||
		!strings.Contains(found[participant.LevelFail], "SET GLOBAL binlog_format = 'ROW'") {
		t.Errorf("described as %+v: %v", d, found)
	}
	r, err := mysql.New(config(s))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	f := newFence()
	if _, err := r.List(t.Context(), f); !errors.Is(err, xabranch.ErrStatementLog) {
		t.Errorf("listed: %v", err)
	}
	if _, err := r.Commit(t.Context(), f, []participant.Branch{b}); !errors.Is(err,
		xabranch.ErrStatementLog) {
		t.Errorf("committed: %v", err)
	}
	root.run("SET GLOBAL binlog_format = 'ROW'")
	if _, found := describe(t, config(s)); found[participant.LevelFail] != "" {
		t.Errorf("described as %v", found)
	}
	standing(t, r.Commit, f, b, txn.StandingCommitted)
}
