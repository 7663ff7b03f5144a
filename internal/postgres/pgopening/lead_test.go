package pgopening

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func TestLeadsMatchTheVectors(t *testing.T) {
	t.Parallel()
	type facts struct{ HasQuery, Locks, AssignsNumber, SetsMode bool }
	var vectors struct {
		Leads []struct {
			facts
			Text, Fill string
			Times      int
		}
	}
	file, err := os.ReadFile("../../../clients/testdata/leads.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(file, &vectors); err != nil || len(vectors.Leads) == 0 {
		t.Fatalf("read no vectors: %v", err)
	}
	for _, v := range vectors.Leads {
		l := readLead([]string{strings.Replace(v.Text, "…", strings.Repeat(v.Fill, v.Times), 1)})
		if got := (facts{l.hasQuery, l.locks, l.assignsNumber, l.setsMode}); got != v.facts {
			t.Errorf("%s: %+v, want %+v", v.Text, got, v.facts)
		}
	}
}

func TestLeadEndsAtFirstQuery(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]lead{
		"SET SESSION AUTHORIZATION x":           {setsUser: true},
		"SAVEPOINT s; ROLLBACK TO s; SHOW x":    {hasSavepoint: true, shows: true},
		"LOCK t IN SHARE MODE; TABLE t; LOCK t": {locks: true, hasQuery: true},
		"LOCK t IN SHARE MODE; SELECT $1; END":  {locks: true, hasQuery: true, commits: true},
	} {
		if got := readLead([]string{text}); got != want {
			t.Errorf("%s: %+v, want %+v", text, got, want)
		}
	}
}
