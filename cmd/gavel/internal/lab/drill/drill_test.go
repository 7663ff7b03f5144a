//go:build integration || soak

package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) {
	runAsReplica()
	clitest.RunAsGavel("coordinator")
	testmain.Run(m)
}

// grant is a statement in a text.
var grant = regexp.MustCompile(`GRANT [^;\n]+`)

// cures are what an operator does about each incident, by what gavel and the manual say.
//
//nolint:funlen // one row for each incident
func cures() map[string]func(*operator) {
	return map[string]func(*operator){
		"failing": func(o *operator) {
			clitest.Run(o.t, "tx", "ls", "--finished").Want(o.t, exit.OK, "ROLLED_BACK")
			o.wantError("bank_b, SQLSTATE 23514 (constraint violated)")
			o.sql(1, "ALTER TABLE acct DROP CONSTRAINT new_limit")
			o.clients.Wait()
		},
		"revoke-first": func(o *operator) { o.grantUpdate(0) },
		"revoke-second": func(o *operator) {
			clitest.Run(o.t, "tx", "ls", "--finished").Want(o.t, exit.OK, "bank_b failed with")
			o.grantUpdate(1)
		},
		"replicas":      (*operator).repairReplicas,
		"outage":        (*operator).endOutage,
		"stalled-topic": func(o *operator) { o.receiver.isDown.Store(false) },
		"dead-message": func(o *operator) {
			o.gavel("outbox", "retry", "--all", "--resource", "bank_a=env:COORD_A")
		},
		"dead-coordinator": func(o *operator) {
			if err := o.coordinator.Launch(o.t.Context()); err != nil {
				o.t.Fatal(err)
			}
		},
		"second-log": func(o *operator) { o.stopSecond() },
		"lossy-failover": func(o *operator) {
			o.sql(1, "UPDATE acct SET bal = bal + 30")
			o.gavel("resource", "acknowledge", "bank_b", "--reason", "paid at bank_b by hand")
		},
		"database-gone": func(o *operator) {
			o.shows("bank_b", "COMMITTING")
			if err := o.restart(o.t.Context()); err != nil {
				o.t.Fatal(err)
			}
		},
		"slots-full": func(o *operator) {
			o.doctor("20 of 20 prepared slots", "ROLLBACK PREPARED 'report_0'")
			// Their owner says that nobody needs them.
			for _, name := range o.prepared(1) {
				o.sql(1, "ROLLBACK PREPARED '"+name+"'")
			}
		},
		"by-hand": func(o *operator) {
			id := o.shows("bank_b", "HEURISTIC")
			o.sql(1, "UPDATE acct SET bal = bal + 30")
			o.gavel("tx", "forget", id, "--reason", "paid at bank_b by hand")
		},
		"missing-grant": func(o *operator) {
			id := o.shows("bank_b", "GRANT")
			o.asks(`fix: GRANT "gavel_owner" TO "gavel";`)
			o.sql(1, grant.FindString(o.gavel("tx", "show", id)))
		},
		"stuck-client": func(o *operator) {
			id := o.shows("ACTIVE", "gavel tx rollback")
			o.gavel("tx", "rollback", id, "--reason", "the client hangs")
		},
		"lost-branch": func(o *operator) {
			// Only the history of the failover proves how the branch has ended.
			o.shows("bank_b", "ALTER ROLE")
			o.sql(1, `ALTER ROLE "gavel" REPLICATION`)
			id := o.shows("bank_b", "HEURISTIC")
			o.sql(1, "UPDATE acct SET bal = bal + 30")
			o.gavel("tx", "forget", id, "--reason", "paid at bank_b by hand")
			if strings.Contains(o.ask("status").Out, "has lost committed transactions") {
				// The alarm may have ended already, since the history shows no other loss.
				clitest.Run(o.t, "resource", "acknowledge", "bank_b", "--reason", "only that one")
			}
		},
		"old-primary": func(o *operator) {
			o.doctor("bank_b", "FAIL", "an old primary")
			o.banks[1].Kill()
		},
		"disk-full": func(o *operator) {
			o.doctor("log's disk has 0 B left", "fix: df -h "+o.logDir()+"  # free space")
			// The coordinator says so too, to an operator on another machine.
			o.asks("FAIL  The log has no room")
			o.asks("Details: the log's disk is full")
			clitest.Run(o.t, "tx", "ls").Want(o.t, exit.OK, "no new transaction can begin")
			if err := os.Remove(filepath.Join(o.disk, "core.4711")); err != nil {
				o.t.Fatal(err)
			}
		},
		"lost-log": func(o *operator) {
			o.doctor("there is no log", "gavel recover --rebuild", "prepared transaction 'gavel1.")
			lost := strings.Split(o.prepared(0)[0], ".")[1]
			o.gavel("log", "init", "--replaces", lost, o.logDir())
			// The client does not know the outcome, and nothing was paid.
			o.gavel("recover", "--apply", "--roll-back", lost, "--data", o.logDir(), "--resource",
				"bank_a=env:COORD_A", "--resource", "bank_b=env:COORD_B")
			if err := o.restart(o.t.Context()); err != nil {
				o.t.Fatal(err)
			}
		},
		"certificate": func(o *operator) {
			o.doctor("expired on", "fix: openssl x509", o.tls.CA+"  # replace the file")
			key := filepath.Join(o.dir(), "key.pem")
			if err := writeCertificate(o.tls.CA, key, time.Now().AddDate(1, 0, 0)); err != nil {
				o.t.Fatal(err)
			}
		},
	}
}

// ways lead through the console to the page that says why, in three clicks at most, and begin with
// words that it must have.
func ways() map[string][]string {
	return map[string][]string{
		"failing":        {"bank_b failed with SQLSTATE 23514", "Show the errors"},
		"revoke-first":   {"bank_a, SQLSTATE 42501 (permission denied)", "Show the errors"},
		"revoke-second":  {"bank_b failed with SQLSTATE 42501", "Show the errors"},
		"replicas":       {"bank_a, SQLSTATE 42501 (permission denied)", "Show the errors"},
		"outage":         {"bank_b, no SQLSTATE"},
		"stalled-topic":  {"the topic has no destination", "What to do"},
		"dead-message":   {"retry or drop the message", "What to do"},
		"second-log":     {"another log works at bank_a", "Show the resource"},
		"lossy-failover": {"The alert persists across restarts", "What to do"},
		"database-gone":  {"failed to connect", "Show the resource"},
		"slots-full":     {"20 prepared transactions belong to other", "Show the branches"},
		"by-hand":        {"an operator rolled the branch back", "Show the transaction"},
		"missing-grant":  {`GRANT "gavel_owner" TO "gavel"`, "Show the resource"},
		"stuck-client":   {"If the client hangs", "Show the transaction"},
		"lost-branch":    {"its history may not be read", "Show the transaction"},
		"old-primary":    {"its history went backwards", "Show the resource"},
		"disk-full":      {"The coordinator resumes without a restart", "What to do"},
		"lost-log":       {"there is no log"},
		"certificate":    {"after which connections fail", "What to do"},
	}
}

// operator has the command line and psql.
type operator struct {
	*site
	t *testing.T
}

func (o *operator) gavel(args ...string) string {
	o.t.Helper()
	return clitest.Run(o.t, args...).Want(o.t, exit.OK).Out
}

// shows waits until the only transaction that is open is explained by these words.
func (o *operator) shows(words ...string) (id string) {
	o.t.Helper()
	clitest.Eventually(o.t, strings.Join(words, ", "), func() bool {
		open, err := o.conn.List(o.t.Context(), txn.ListRequest{})
		if err != nil || len(open) != 1 {
			return false
		}
		id = open[0].ID.String()
		// It ends with 1 if an operator is needed.
		said := clitest.Run(o.t, "tx", "show", id).Out
		for _, w := range words {
			if !strings.Contains(said, w) {
				return false
			}
		}
		return true
	})
	return id
}

// doctor looks at everything, and has to say these words.
func (o *operator) doctor(words ...string) {
	o.t.Helper()
	clitest.Run(o.t, "doctor", "--older-than", "1ms", "--data", o.logDir(),
		"--coordinator", o.coordinator.GRPC, "--http", o.coordinator.HTTP,
		"--resource", "bank_a=env:COORD_A", "--resource", "bank_b=env:COORD_B", "--tls-ca",
		o.tls.CA).Want(o.t, exit.Failure, words...)
}

// asks has doctor ask the coordinator alone, until it says these words.
func (o *operator) asks(words string) {
	o.t.Helper()
	clitest.Eventually(o.t, words, func() bool {
		return strings.Contains(o.ask("doctor").Out, words)
	})
}

// prepared are the names of what a bank has prepared.
func (o *operator) prepared(bank int) []string {
	o.t.Helper()
	rows, err := o.pools[bank].Query(o.t.Context(),
		"SELECT gid FROM pg_prepared_xacts WHERE gid NOT LIKE 'gavelprobe.%'")
	if err != nil {
		o.t.Fatal(err)
	}
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		o.t.Fatal(err)
	}
	return names
}

func (o *operator) sql(bank int, text string) {
	o.t.Helper()
	at := o.banks[bank]
	if bank == 1 && o.standby != nil {
		at = o.standby
	}
	if err := at.Exec(o.t.Context(), "postgres", text); err != nil {
		o.t.Fatalf("%s: %v", text, err)
	}
}

func newSite(t *testing.T) *site {
	t.Helper()
	s, err := openSite(t.Context(), os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.close(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	return s
}

// practise stages an incident, looks at every surface, and repairs it. look opens a browser.
func (o *operator) practise(i incident, look func(args ...string)) {
	t := o.t
	t.Setenv("GAVEL_ADDR", o.coordinator.GRPC)
	if err := i.stage(t.Context(), o.site); err != nil {
		t.Fatal(err)
	}
	for i := range o.banks {
		name, address, _ := strings.Cut(o.envVariable(i), "=")
		t.Setenv(name, address)
	}
	o.wantIncident(i)
	if way := ways()[i.name]; way != nil {
		look("verdict", o.baseURL(), i.name)
		look(append([]string{"way", o.baseURL()}, way...)...)
	}
	cures()[i.name](o)
	var last error
	defer func() {
		if last != nil {
			t.Log(last)
		}
	}()
	clitest.Eventually(t, "repaired", func() bool {
		last = o.checkHealth(t.Context())
		return last == nil
	})
	o.wantAllWell()
}

// TestSampleOfIncidents is the short form, without a browser.
func TestSampleOfIncidents(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"revoke-first", "outage", "dead-message", "dead-coordinator"} {
		i, _ := findIncident(name)
		t.Run(name, func(t *testing.T) { (&operator{s, t}).practise(i, func(...string) {}) })
	}
	(&operator{s, t}).underLoad((*operator).wantAllWell)
}
