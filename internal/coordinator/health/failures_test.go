package health

import (
	"fmt"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

func reportOf(resource, code string, count, begun uint32) txn.FailureReport {
	return txn.FailureReport{Failures: []txn.Failure{
		{Resource: resource, SQLState: code, Count: count, Begun: begun}}}
}

func TestReportedFailuresCountOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		code                string
		begun, localCommits uint32
		failed              int
		want                State
	}{
		{"42501", 0, 0, 50, Critical},
		{"42501", 50, 0, 50, Critical},
		{"42501", 0, 5000, 50, OK},
		{"23502", 50, 1, 50, Critical},
		{"23505", 50, 1, 0, OK},
		{"23505", 0, 0, 0, Warning},
	} {
		var m Meter
		f := healthyFacts()
		for range c.begun {
			m.AddOutcome(f.Now.Add(-bucketWidth), txn.OutcomeRolledBack, txn.CauseClient)
		}
		report := reportOf("a", c.code, 50, c.begun)
		report.LocalCommits = c.localCommits
		m.AddReport(f.Now, report)
		m.FillFacts(&f)
		r := Evaluate(f, Report{})
		if r.State != c.want || r.Traffic.Failed != c.failed || r.Traffic.Canceled != 50-c.failed ||
			r.Failures[0] != (Failure{"a", c.code, 50}) {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}

func TestVotesAreClassifiedLikeReports(t *testing.T) {
	t.Parallel()
	var m Meter
	f := healthyFacts()
	for _, code := range []string{"", "23514", "42501"} {
		m.AddOutcome(f.Now, txn.OutcomeRolledBack, txn.CauseVotedNo)
		m.ExplainRollback(f.Now, txn.Result{Plan: txn.PlanDelegate, Cause: txn.CauseVotedNo,
			Resource: "a", SQLState: code}, false)
	}
	if m.FillFacts(&f); f.Traffic.Failed != 1 || f.Traffic.Canceled != 2 || len(f.Failures) != 2 {
		t.Errorf("%+v, %v", f.Traffic, f.Failures)
	}
}

func TestEndOfOutageStartsNoIncident(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		resource     string
		recoveredFor time.Duration
		want         State
	}{{"b", time.Second, OK}, {"a", time.Second, Critical}, {"b", time.Minute, Critical}} {
		var m Meter
		f := healthyFacts()
		m.AddReport(f.Now.Add(-20*time.Second), reportOf(c.resource, "", 500, 0))
		m.AddReport(f.Now, reportOf(c.resource, "57P03", 500, 0))
		f.Resources[1].RecoveredFor = c.recoveredFor
		m.FillFacts(&f)
		if r := Evaluate(f, Report{}); r.State != c.want || r.Traffic.Failed != 1000 {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}

func TestKindsOfFailuresAreBounded(t *testing.T) {
	t.Parallel()
	var m Meter
	f := healthyFacts()
	for n := range 1000 {
		f.Now = f.Now.Add(20 * time.Millisecond)
		m.AddReport(f.Now, reportOf("a", fmt.Sprintf("X%04d", n), 1, 1))
	}
	m.FillFacts(&f)
	if len(f.Failures) != maxFailureKinds || f.Traffic.Failed != 1000 || f.Traffic.Canceled != 0 {
		t.Errorf("%+v, %v", f.Traffic, f.Failures)
	}
}

func TestConflictInVoteFailsOnlyIfReported(t *testing.T) {
	t.Parallel()
	var m Meter
	f := healthyFacts()
	for range 50 {
		m.AddOutcome(f.Now, txn.OutcomeRolledBack, txn.CauseVotedNo)
		m.ExplainRollback(f.Now, txn.Result{Cause: txn.CauseVotedNo, Resource: "a",
			SQLState: txn.SerializationFailure}, false)
	}
	m.AddReport(f.Now, reportOf("a", txn.SerializationFailure, 1, 1))
	if m.FillFacts(&f); f.Traffic.Failed != 1 || f.Traffic.Canceled != 49 {
		t.Errorf("%+v", f.Traffic)
	}
}
