package pgbranch_test

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// clientSQL returns a text of the other languages' clients, with its arguments as literals.
func clientSQL(name string, args ...string) string {
	for _, c := range slices.Concat(branchsql.Statements(), branchsql.Helpers()) {
		if c.Name == name {
			for i, arg := range args {
				c.Text = strings.ReplaceAll(c.Text, fmt.Sprintf("$%d", i+1), "'"+arg+"'")
			}
			return c.Text
		}
	}
	panic("no statement " + name)
}

func TestFailedCheckOfClientsSkipsPrepare(t *testing.T) {
	s := open(t, srv, "app")
	place, err := pgbranch.Look(t.Context(), s.PgConn)
	if err != nil {
		t.Fatal(err)
	}
	here, wrong := place.Identity.String(), clientSQL("STATE_WRONG_DATABASE")
	pid := fmt.Sprint(s.PID())
	for _, c := range []struct {
		args                []string
		state, stateInBlock string
	}{
		{[]string{"marker", here, "postgres", ""}, "", ""},
		{[]string{"marker", "", "", ""}, "", ""},
		{[]string{"another", here, "", pid}, clientSQL("STATE_ENDED"), "GV001"},
		{[]string{"marker", "1/1", "", ""}, wrong, wrong},
		// Only the verified backend skips the identity.
		{[]string{"marker", "1/1", "", pid + "0"}, wrong, wrong},
		{[]string{"marker", "1/1", "", pid}, "", wrong},
		{[]string{"marker", here, "other", pid}, clientSQL("STATE_NO_FINISHER"), "42501"},
	} {
		query := clientSQL("CHECK", c.args...) + ";" + clientSQL("CLOSE_GUARD")
		block := "DO $$" + clientSQL("CHECK_BLOCK", c.args...) + "$$"
		for check, want := range map[string]string{query: c.state, block: c.stateInBlock} {
			name := newName()
			rollbackLater(t, name)
			err := s.try(strings.Join([]string{"BEGIN", clientSQL("DECLARE_GUARD"),
				clientSQL("OPEN", "marker", "2147483647ms", "1", "-2147483648"), check,
				clientSQL("PREPARE", name.String())}, ";"))
			s.run("ROLLBACK")
			if pgbranch.SQLState(err) != want || s.listed(name) != (want == "") {
				t.Errorf("%.6s with %q: %v, want SQLSTATE %q", check, c.args, err, want)
			}
		}
	}
}

func TestRecheckKeepsTheChecks(t *testing.T) {
	s := open(t, srv, "app")
	pid := fmt.Sprint(s.PID())
	for _, c := range []struct{ marker, finisher, pid, before, after, state string }{
		{"marker", "postgres", pid, "off", "on", ""},
		{"marker", "", pid, "local", "on", ""},
		{"marker", "", pid, "remote_apply", "remote_apply", ""},
		{"another", "", pid, "on", "on", clientSQL("STATE_ENDED")},
		{"marker", "", pid + "0", "on", "on", clientSQL("STATE_WRONG_DATABASE")},
		{"marker", "other", pid, "on", "on", clientSQL("STATE_NO_FINISHER")},
	} {
		err := s.try(strings.Join([]string{"BEGIN", clientSQL("SET_MARKER", "marker"),
			"SET LOCAL client_min_messages = error; SET LOCAL synchronous_commit = " + c.before,
			clientSQL("RECHECK", c.marker, "1/1", c.finisher, c.pid),
			`SELECT 1 / (current_setting('client_min_messages') = 'warning'
				AND current_setting('synchronous_commit') = '` + c.after + `')::int`}, ";"))
		s.run("ROLLBACK")
		if pgbranch.SQLState(err) != c.state {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestOpenNeverLengthensATimeout(t *testing.T) {
	s := open(t, srv, "app")
	for before, after := range map[string]string{"0": "2min", "1min": "1min", "1d": "2min"} {
		s.run("BEGIN; SET LOCAL statement_timeout = '" + before + "';" +
			clientSQL("OPEN_UNTAGGED", "marker", "120000ms") +
			"; SELECT 1 / (current_setting('statement_timeout') = '" + after + "')::int; ROLLBACK")
	}
}

func TestVectorsOfClientsMatchGo(t *testing.T) {
	var vectors struct {
		Tags []struct {
			TransactionID txn.ID
			Keys          [2]string
		}
		Evidence []struct {
			Position string
			Evidence struct{ Position struct{ LSN string } }
		}
	}
	text, err := os.ReadFile("../../../clients/testdata/branch_sql.json")
	if err == nil {
		err = json.Unmarshal(text, &vectors)
	}
	if err != nil || len(vectors.Tags) == 0 || len(vectors.Evidence) == 0 {
		t.Fatalf("vectors %+v: %v", vectors, err)
	}
	for _, v := range vectors.Tags {
		want := strings.ReplaceAll(clientSQL("TAG", v.Keys[:]...), "'", "")
		if got := pgbranch.TagSQL(v.TransactionID); got != want {
			t.Errorf("%s: %s, want %s", v.TransactionID, got, want)
		}
	}
	for _, v := range vectors.Evidence {
		got, err := pgbranch.ParseLSN(v.Position)
		if err != nil || fmt.Sprint(got) != v.Evidence.Position.LSN {
			t.Errorf("%+v: %d (%v)", v, got, err)
		}
	}
}
