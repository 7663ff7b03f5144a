package health

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// healthyFacts are those of a busy coordinator.
func healthyFacts() Facts {
	return Facts{Now: time.Date(2026, 12, 24, 14, 5, 11, 0, time.UTC), Role: RoleOwner,
		Log: Log{Keys: 79, MaxKeys: 100}, Traffic: Traffic{Seconds: 30, Committed: 900},
		Resources: []Resource{{Name: "a", Up: true, Prepared: 15, Limit: 20},
			{Name: "b", Up: true, Prepared: 4, Limit: 20,
				Topics: []Topic{{Name: "paid", Waiting: 70, Oldest: time.Second}}}}}
}

// addStuck adds a transaction whose branches at both resources have been prepared for some time.
func addStuck(f *Facts, state txn.State, age time.Duration) *txn.Result {
	t := txn.Result{ID: txn.NewID(1, txn.Seq(len(f.Transactions)+1)), State: state, Age: age,
		Label: "secret"}
	for i := range f.Resources {
		r := &f.Resources[i]
		r.InDoubt, r.Oldest = r.InDoubt+1, age
		t.Branches = append(t.Branches, txn.BranchStatus{Resource: r.Name,
			State: txn.BranchPrepared})
	}
	f.Transactions = append(f.Transactions, t)
	return &f.Transactions[len(f.Transactions)-1]
}

// blockSessions makes five sessions at a wait for a transaction.
func blockSessions(f *Facts, id txn.ID, wait time.Duration) {
	f.Resources[0].Blocking = Blocking{Sessions: 5, LongestWait: wait, Transaction: id}
}

// breakDatabase takes b down, with all that follows from that.
func breakDatabase(f *Facts) {
	for range 30 {
		addStuck(f, txn.StateInDoubt, 3*time.Minute)
	}
	f.Traffic = Traffic{Seconds: 30, Failed: 900}
	f.Resources[0].Prepared = 15
	b := &f.Resources[1]
	b.Up, b.Problem, b.DownFor, b.Prepared = false, "secret: refused", 3*time.Minute, 20
	b.Topics[0].Oldest, b.Fix = time.Hour, "secret"
}

// causes has, by the incidents that it must give, a change of healthy facts.
//
//nolint:funlen // one row for each cause
func causes() map[string]func(*Facts) {
	return map[string]func(*Facts){
		"ok: busy": func(*Facts) {},
		"ok: a client that works for long": func(f *Facts) {
			addStuck(f, txn.StateActive, time.Hour)
			f.Resources[0].InDoubt, f.Resources[1].InDoubt = 0, 0
		},
		"ok: a slow commit":     func(f *Facts) { addStuck(f, txn.StateCommitting, WarnAge-1) },
		"unknown: standby":      func(f *Facts) { f.Role = RoleStandby },
		"critical NoOwner: nil": func(f *Facts) { *f = Facts{} },
		"critical NoOwner: no answer": func(f *Facts) {
			*f = Facts{NoAnswer: "secret"}
		},
		"critical NoOwner: stopped log": func(f *Facts) {
			f.Log.Stopped, f.Traffic = "secret", Traffic{Failed: 99, SlowSyncs: time.Hour}
			addStuck(f, txn.StateDeciding, time.Hour)
		},
		"warning StandbyNotReady": func(f *Facts) {
			f.Role, f.Log.Unreadable = RoleStandby, "secret"
		},
		"critical DiskFull": func(f *Facts) {
			f.Log.Full, f.Traffic = "secret", Traffic{Failed: 99}
		},
		"critical LogMissing":         func(f *Facts) { f.Log.Missing = "secret" },
		"warning TransactionsFailing": func(f *Facts) { f.Traffic = Traffic{Failed: 5} },
		"ok: little traffic": func(f *Facts) {
			f.Traffic = Traffic{Committed: 1, Failed: 9}
		},
		"critical ResourceDown[b]": breakDatabase,
		"critical ResourceDown[b] HeuristicOutcome": func(f *Facts) {
			breakDatabase(f)
			f.Heuristic = 1
		},
		"unknown HealthUnknown[a]: starting": func(f *Facts) { f.Resources[0].Up = false },
		"unknown HealthUnknown[b]: outbox": func(f *Facts) {
			f.Resources[1].OutboxProblem = "secret"
		},
		"warning Connections[a b]": func(f *Facts) {
			for i := range f.Resources {
				f.Resources[i].ConnectionShortage = "has 97 of its 97 connections in use"
			}
		},
		"warning KeysFull HealthUnknown[a]": func(f *Facts) {
			f.Resources[0].Up, f.Log.Keys = false, 80
		},
		"critical InDoubtOld[a b] ResourcePaused[b]": func(f *Facts) {
			f.Resources[1].Mode = txn.ResourcePaused
			addStuck(f, txn.StateCommitting, time.Hour)
		},
		"critical InDoubtOld[b] ResourcePaused[b]: not listed": func(f *Facts) {
			addStuck(f, txn.StateCommitting, time.Hour).Branches[0].State = txn.BranchCommitted
			f.Resources[0].InDoubt = 0
			f.Resources[1].Mode, f.Resources[1].Oldest = txn.ResourcePaused, 0
		},
		"critical ManualAction[b]: beside a client that works for long": func(f *Facts) {
			addStuck(f, txn.StateActive, time.Hour)
			f.Resources[0].InDoubt, f.Resources[1].Manual = 0, 1
		},
		"unknown HealthUnknown: draining": func(f *Facts) { f.IsDraining = true },
		"critical CommitsLost[a]":         func(f *Facts) { f.Resources[0].Loss = "secret" },
		"critical ManualAction[b]": func(f *Facts) {
			addStuck(f, txn.StateCommitting, time.Hour).Branches[1].NeedsOperator = true
			f.Resources[1].Manual = 1
		},
		"critical SessionsBlocked[a]: no votes": func(f *Facts) {
			blockSessions(f, addStuck(f, txn.StateActive, 5*time.Second).ID, minLockWait)
		},
		"critical SessionsBlocked[a]: the transaction is not known": func(f *Facts) {
			blockSessions(f, txn.ID{}, minLockWait)
			f.Resources[0].Blocking.Unknown = "secret"
		},
		"critical InDoubtOld[a b] SessionsBlocked[a]: each has an alert rule": func(f *Facts) {
			blockSessions(f, addStuck(f, txn.StateActive, time.Hour).ID, time.Hour)
		},
		"critical ResourceDown[b]: sessions wait at a": func(f *Facts) {
			breakDatabase(f)
			blockSessions(f, f.Transactions[0].ID, time.Minute)
		},
		"ok: short waits for a hot row": func(f *Facts) {
			blockSessions(f, addStuck(f, txn.StateActive, 5*time.Second).ID, time.Second)
		},
		"unknown HealthUnknown[a]: lock waits": func(f *Facts) {
			f.Resources[0].Blocking.Unknown = "secret"
		},
		"warning InDoubtOld[a b]": func(f *Facts) { addStuck(f, txn.StateActive, WarnAge) },
		"critical InDoubtOld[a]: orphans fill the slots": func(f *Facts) {
			a := &f.Resources[0]
			a.InDoubt, a.Prepared, a.Oldest = 20, 20, CriticalAge
		},
		"warning PreparedSlots[a]": func(f *Facts) { f.Resources[0].Prepared = 16 },
		"critical PreparedSlots[a]": func(f *Facts) {
			f.Resources[0].Prepared, f.Traffic = 20, Traffic{Failed: 99}
		},
		"critical TransactionsFailing MessagesDead[b]": func(f *Facts) {
			f.Traffic, f.Resources[1].Topics[0].Dead = Traffic{Seconds: 30, Failed: 41 * 30}, 1
		},
		"warning MessagesWaiting[a b]": func(f *Facts) {
			f.Resources[1].Topics[0].Oldest = time.Minute
			f.Resources[0].Topics = []Topic{{Name: "sent", Waiting: 1, Oldest: time.Hour}}
		},
		"warning OtherLog[a b]": func(f *Facts) {
			f.Resources[0].OtherLogs, f.Resources[1].OtherLogs = "secret", "secret"
		},
		"warning ForeignPrepared[a]": func(f *Facts) {
			f.Resources[0].Foreign, f.Resources[0].ForeignFor = 1, time.Hour
		},
		"ok: a slow delegate": func(f *Facts) {
			addStuck(f, txn.StateInDoubt, maxDelegateWait-1).Delegate = "a"
		},
		"warning InDoubtOld[a b]: a delegate does not answer": func(f *Facts) {
			addStuck(f, txn.StateInDoubt, maxDelegateWait).Delegate = "a"
		},
		"warning InDoubtOld[a b]: a delegate after a restart": func(f *Facts) {
			t := addStuck(f, txn.StateInDoubt, time.Hour)
			t.Delegate, t.Age = "a", maxDelegateWait
		},
		"critical InDoubtOld[a b]: a delegate does not commit": func(f *Facts) {
			addStuck(f, txn.StatePreparing, CriticalAge).Delegate = "a"
		},
		"critical ResourceDown[b] InDoubtOld[a b]: a dead delegate": func(f *Facts) {
			breakDatabase(f)
			f.Transactions[0].Delegate = "b"
		},
		"critical HeuristicOutcome[a]: lost markers": func(f *Facts) {
			t := addStuck(f, txn.StateHeuristic, time.Hour)
			t.Delegate, t.LacksMarker, f.Heuristic = "a", true, 200
		},
		"critical HeuristicOutcome[a] HeuristicOutcome: and another hazard": func(f *Facts) {
			t := addStuck(f, txn.StateHeuristic, time.Hour)
			t.Delegate, t.LacksMarker, f.Heuristic = "a", true, 2
			addStuck(f, txn.StateHeuristic, time.Hour).Delegate = "a"
		},
		"warning FsyncSlow": func(f *Facts) { f.Traffic.SlowSyncs = maxSlowSyncs },
		"critical CertificateExpires CertificateExpires": func(f *Facts) {
			f.Certificates = []Certificate{{"tls-ca", f.Now.Add(time.Hour)},
				{"tls-cert", f.Now.Add(-time.Hour)}}
		},
	}
}

func TestOneCauseIsOneIncident(t *testing.T) {
	t.Parallel()
	sentence := regexp.MustCompile(`^[^.;]+ \((since|noticed) [^)]+\); [^.;]+\.$`)
	for name, change := range causes() {
		f := healthyFacts()
		change(&f)
		r := Evaluate(f, Report{})
		got := r.State.String()
		for _, i := range r.Incidents {
			got += strings.TrimSuffix(fmt.Sprintf(" %s%v", i.Alert[len("Gavel"):], i.Resources),
				"[]")
			if !sentence.MatchString(i.Text) || len(i.Command) < 2 ||
				len(i.Details) > maxDetails+1 {
				t.Errorf("%s: %+v", name, i)
			}
		}
		if want, _, _ := strings.Cut(name, ":"); got != want {
			t.Errorf("%s: got %s", name, got)
		}
		if (r.Headline() == "All is well.") != (got == "ok") {
			t.Errorf("%s: the headline is %q", name, r.Headline())
		}
		public, err := json.Marshal(r.Redact())
		if err != nil || strings.Contains(string(public), "secret") {
			t.Errorf("%s: a stranger reads %s, %v", name, public, err)
		}
	}
}

func TestSentenceSaysWhatSinceWhenAndWhetherDataIsSafe(t *testing.T) {
	t.Parallel()
	f := healthyFacts()
	breakDatabase(&f)
	const want = "b is not available (since 14:02:11 UTC, 3 min ago); no decision is lost, and " +
		"its prepared branches are finished when it is back."
	r := Evaluate(f, Report{})
	r.Redact()
	if got := r.Incidents[0]; got.Text != want || got.Details[0] != "secret: refused" {
		t.Errorf("got %+v", got)
	}
}

func TestIncidentKeepsTheTimeAtWhichItWasNoticed(t *testing.T) {
	t.Parallel()
	f := healthyFacts()
	f.Log.Full = "full"
	first := Evaluate(f, Report{})
	f.Now = f.Now.Add(time.Minute)
	if got := Evaluate(f, first).Incidents[0]; !strings.Contains(got.Text,
		"noticed 14:05:11 UTC, 1 min ago") {
		t.Error(got.Text)
	}
}

func TestStateOfALaterVersionIsUnknown(t *testing.T) {
	t.Parallel()
	var r Report
	if err := json.Unmarshal([]byte(`{"state": "new"}`), &r); err != nil || r.State != Unknown {
		t.Errorf("%v, %v", r.State, err)
	}
}

func TestCommandsFindTheCoordinatorByItsFile(t *testing.T) {
	t.Parallel()
	f := healthyFacts()
	f.Flags, f.Traffic = []string{"--config", "f"}, Traffic{Failed: 99}
	f.Resources[0].Name, f.Resources[0].Mode = "-a", txn.ResourcePaused
	var got []string
	for _, i := range Evaluate(f, Report{}).Incidents {
		got = append(got, strings.Join(i.Command, " "))
	}
	const want = "gavel tx ls --finished --config f; gavel resource resume --config f -- -a"
	if strings.Join(got, "; ") != want {
		t.Errorf("%q", got)
	}
}

func TestManualActionHasTheAdviceOfItsResource(t *testing.T) {
	f := healthyFacts()
	branches := addStuck(&f, txn.StateCommitting, time.Hour).Branches
	for i := range branches {
		branches[i].NeedsOperator, branches[i].LastError = true, "run at "+branches[i].Resource
	}
	incidents := Evaluate(f, Report{}).Incidents
	if len(incidents) != len(branches) {
		t.Fatalf("incidents: %+v", incidents)
	}
	for _, i := range incidents {
		if !strings.HasSuffix(i.Details[0], "run at "+i.Resources[0]) {
			t.Errorf("%v: %q", i.Resources, i.Details)
		}
	}
}

func TestBlockingIncidentLastsWhileAnySessionWaits(t *testing.T) {
	t.Parallel()
	f := healthyFacts()
	id := addStuck(&f, txn.StateActive, 5*time.Second).ID
	var r Report
	for _, wait := range []time.Duration{minLockWait, time.Millisecond} {
		blockSessions(&f, id, wait)
		if r = Evaluate(f, r); r.State != Critical || r.Incidents[0].Transaction != id.String() {
			t.Errorf("after a wait of %v: %+v", wait, r.Incidents)
		}
	}
	f.Resources[0].Blocking = Blocking{}
	if r = Evaluate(f, r); r.State != OK {
		t.Errorf("without waiting sessions: %+v", r.Incidents)
	}
}
