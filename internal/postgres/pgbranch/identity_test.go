package pgbranch_test

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

func TestAnotherDatabasePreparesNothing(t *testing.T) { bothWays(t, testAnotherDatabase) }

func testAnotherDatabase(t *testing.T, open func(string) *session) {
	s := open("postgres")
	place, err := pgbranch.Look(t.Context(), s.PgConn)
	if err != nil {
		t.Fatal(err)
	}
	right := func() {
		t.Helper()
		s.write()
		name := newName()
		v := s.prepareWith(name, pgbranch.PrepareOptions{Expect: place.Identity})
		rollbackLater(t, name)
		if v.Vote != txn.VoteYes || v.Evidence.Identity != place.Identity {
			t.Errorf("the right database: vote %v: %s", v.Vote, v.Reason)
		}
	}
	// Before the identity is known to the connection, and when it is.
	for range 2 {
		for what, expect := range map[string]txn.Identity{
			"another cluster": {
				System: place.Identity.System + 1, Database: place.Identity.Database,
			},
			"another database": {
				System: place.Identity.System, Database: place.Identity.Database + 1,
			},
		} {
			s.write()
			name := newName()
			v := s.prepareWith(name, pgbranch.PrepareOptions{Expect: expect})
			if v.Vote != txn.VoteNo || !errors.Is(v.Err, pgbranch.ErrIdentity) || s.listed(name) {
				t.Errorf("%s: vote %v, %v, listed %v", what, v.Vote, v.Err, s.listed(name))
			}
		}
		right()
	}
}

// The evidence of a branch also names a database that is in a separate tablespace.
func TestIdentityInATablespace(t *testing.T) {
	// The other servers have standbys, or are started again, and could not follow it there.
	own := testdb.StartPostgres(t, pghost.Config{Name: "tablespace"})
	admin := open(t, own, "postgres")
	admin.run("SET allow_in_place_tablespaces = on")
	admin.run("CREATE TABLESPACE elsewhere LOCATION ''")
	admin.run("CREATE DATABASE elsewhere TABLESPACE elsewhere")
	s := openDatabase(t, own, "elsewhere", "postgres")
	place, err := pgbranch.Look(t.Context(), s.PgConn)
	if err != nil {
		t.Fatal(err)
	}
	s.begin()
	s.run("CREATE TABLE elsewhere (i int)")
	name := newName()
	v := s.prepareWith(name, pgbranch.PrepareOptions{Expect: place.Identity})
	if v.Vote != txn.VoteYes || v.Evidence.Identity != place.Identity {
		t.Errorf("vote %v, %+v, want %+v: %s", v.Vote, v.Evidence, place.Identity, v.Reason)
	}
	// DROP DATABASE and ALTER DATABASE would wait for such a lock, and new connections for them.
	held := s.run("SELECT count(*) FROM pg_locks WHERE pid IS NULL AND locktype = 'object' " +
		"AND classid = 'pg_database'::regclass")
	if held != "0" {
		t.Errorf("the branch holds %s locks on its database", held)
	}
	if f := s.finish(name, true); f.Result != pgbranch.FinishDone {
		t.Error(f)
	}
}

// What a connection has learnt belongs to the backend behind it: a pooler may put another one
// there, of another server.
func TestAnotherBackendIsAskedWhoItIs(t *testing.T) { bothWays(t, testAnotherBackend) }

func testAnotherBackend(t *testing.T, open func(string) *session) {
	a, b := open("postgres"), open("postgres")
	_, want := a.mustPrepare()
	// As if the pooler had moved the connection that learnt it in another cluster.
	learnt := a.CustomData()
	for key := range learnt {
		b.CustomData()[key] = learnt[key]
	}
	if _, got := b.mustPrepare(); got.Identity != want.Identity {
		t.Errorf("identity %v, want %v", got.Identity, want.Identity)
	}
	for key := range learnt {
		if learnt[key] == b.CustomData()[key] {
			t.Errorf("%s is still that of the other backend: %+v", key, learnt[key])
		}
	}
	if _, got := a.mustPrepare(); got.Identity != want.Identity {
		t.Errorf("identity %v on what is known, want %v", got.Identity, want.Identity)
	}
}

// Reading the identity is what costs: it must stay away where the backend is the known one.
func TestAKnownBackendIsNotAskedAgain(t *testing.T) {
	s := open(t, srv, "postgres")
	var sql string
	for _, p := range pgbranch.Statements() {
		if p.Name == "gavel_evidence" {
			sql = p.SQL
		}
	}
	ask := func(pid, start string) (backendInfo []byte) {
		t.Helper()
		r := s.ExecParams(t.Context(), sql,
			[][]byte{[]byte(pid), []byte(start), {}, {}}, nil, nil, nil).Read()
		if r.Err != nil || len(r.Rows) != 1 {
			t.Fatal(r.Rows, r.Err)
		}
		return r.Rows[0][1]
	}
	told := strings.Fields(string(ask("0", "0")))
	if len(told) != 5 {
		t.Fatalf("a backend of %q", told)
	}
	if got := ask(told[0], told[1]); got != nil {
		t.Errorf("the known backend says %q", got)
	}
	if ask(told[0], "1"+told[1]) == nil || ask("1"+told[0], told[1]) == nil {
		t.Error("another backend counts as known")
	}
}

// atOnce is a branch of one message, which adds to an account.
func (s *session) atOnce(account int, o pgbranch.PrepareOptions) (txn.Name, pgbranch.Verdict) {
	s.t.Helper()
	const add = "add_one"
	if s.run("SELECT count(*) FROM pg_prepared_statements WHERE name = '"+add+"'") == "0" {
		_, err := s.Prepare(s.t.Context(), add, "UPDATE acct SET bal = bal + 1 WHERE id = $1", nil)
		if err != nil {
			s.t.Fatal(err)
		}
	}
	name := newName()
	o.Begin = &pgbranch.BeginOptions{ID: name.ID()}
	o.Work = []pgbranch.Work{{Statement: add, Parameters: [][]byte{[]byte(strconv.Itoa(account))},
		Exactly: 1}}
	rollbackLater(s.t, name)
	return name, s.prepareWith(name, o)
}

// A branch of one message asks a known backend less. Where that is not enough it begins again.
func TestABranchOfOneMessage(t *testing.T) {
	for name, surprise := range map[string]func(s, other *session){
		"none": func(*session, *session) {},
		"another backend": func(s, other *session) {
			maps.Copy(s.CustomData(), other.CustomData())
		},
		"other settings": func(s, _ *session) {
			s.run("SET synchronous_commit = off; SET client_min_messages = error")
		},
		"forgotten statements": func(s, _ *session) { s.run("DEALLOCATE gavel_brief") },
	} {
		t.Run(name, func(t *testing.T) {
			s, other := open(t, srv, "postgres"), open(t, srv, "postgres")
			s.makeReady(true)
			other.makeReady(true)
			_, want := other.mustPrepare()
			account := s.write()
			s.run("COMMIT")
			usual := pgbranch.PrepareOptions{Expect: want.Identity,
				Owner: txn.Owner{Finisher: "postgres"}}
			for i := range 4 {
				if i == 2 {
					surprise(s, other)
				}
				branch, v := s.atOnce(account, usual)
				if v.Vote != txn.VoteYes || v.Evidence.Identity != want.Identity ||
					v.Evidence.XID <= want.XID {
					t.Fatalf("vote %v, %+v: %s (%v)", v.Vote, v.Evidence, v.Reason, v.Err)
				}
				if f := s.finish(branch, true); f.Result != pgbranch.FinishDone {
					t.Fatal(f)
				}
			}
			left := s.run(fmt.Sprintf("SELECT bal FROM acct WHERE id = %d", account))
			if left != "5" {
				t.Errorf("four branches have left %s on an account with 1", left)
			}
			brief := s.run("SELECT sum(generic_plans + custom_plans) FROM " +
				"pg_prepared_statements WHERE name = 'gavel_brief'")
			if name == "none" && brief != "3" {
				t.Errorf("a known backend was asked less %s times, want 3", brief)
			}
			none := usual
			none.Owner.Finisher = "nobody"
			branch, v := s.atOnce(account, none)
			if v.Vote != txn.VoteNo || !errors.Is(v.Err, pgbranch.ErrOwner) || s.listed(branch) {
				t.Errorf("without a finisher: vote %v: %s (%v)", v.Vote, v.Reason, v.Err)
			}
		})
	}
}
