package conformance

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/participant/participanttest"
	"github.com/gavel-tx/gavel/participant/service/servicetest"
)

// Adapter is a row of the page's table.
type Adapter struct {
	// Record is the name that the adapter's test passes to Keep.
	Record string
	// Title is the row's heading, Packages implement the adapter, and Owner owns its branches.
	Title    string
	Packages []string
	Owner    string
	// Tested names the backend on which the suite runs.
	Tested string
}

// Adapters are the rows of the page's table.
func Adapters() []Adapter {
	return []Adapter{
		{"postgres", "postgres", []string{"participant/postgres"},
			"the role passed to Begin, which prepares the branch", "PostgreSQL"},
		{"pgsession", "sessions", []string{"internal/session", "internal/session/pgsession"},
			"the owner role, or the role that runs the SQL of clients",
			"PostgreSQL, in process and over gRPC"},
		{"mysql", "mysql", []string{"participant/mysql"}, "the database that contains the " +
			"branch's row", "MariaDB and MySQL"},
		{"kv", "kv", []string{"participant/kv"}, "the store", "bbolt file"},
		{"remote", "remote", []string{"participant/remote"}, "same as its resource",
			"gRPC, with kv as its resource"},
		{"boltjournal", "service, bolt", []string{"participant/service",
			"participant/service/boltjournal"}, "the service",
			"bbolt file, journal separate and within"},
		{"pgjournal", "service, pg", []string{"participant/service",
			"participant/service/pgjournal"}, "the service", "PostgreSQL"},
	}
}

// Table renders the page's table from the records in dir. It fails unless each record has passed
// every current case of its suite.
func Table(dir string) (string, error) {
	records := map[string]Record{}
	for _, a := range Adapters() {
		r, err := readRecord(filepath.Join(dir, a.Record+".json"))
		if err == nil {
			err = a.checkCases(r)
		}
		if err != nil {
			return "", fmt.Errorf("run the suite of %s with -rewrite: %w", a.Packages, err)
		}
		records[a.Record] = r
	}
	return capabilitiesTable(records), nil
}

func capabilitiesTable(records map[string]Record) string {
	var b strings.Builder
	b.WriteString("| adapter | proves outcomes by | one phase | delegate | several processes | " +
		"who owns a branch | the suite runs on |\n|---|---|---|---|---|---|---|\n")
	for _, a := range Adapters() {
		r := records[a.Record]
		fmt.Fprintf(&b, "| **%s** (`%s`) | %s | %s | %s | %s | %s | %s |\n", a.Title,
			strings.Join(a.Packages, "`, `"), r.Proof, yesOrNo(r.OnePhase), yesOrNo(r.Delegate),
			yesOrNo(r.Shared), a.Owner, a.testedOn(r))
	}
	return b.String()
}

// testedOn describes the backend and the versions on which the suite has run.
func (a Adapter) testedOn(r Record) string {
	if len(r.Versions) == 0 {
		return a.Tested
	}
	return a.Tested + "; seen: " + strings.Join(r.Versions, ", ")
}

func yesOrNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// checkCases verifies that a record has a good result for each case of the adapter's suite.
func (a Adapter) checkCases(r Record) error {
	cases := participanttest.Cases()
	if slices.Contains(a.Packages, "participant/service") {
		cases = append(cases, servicetest.Cases()...)
	}
	if len(r.Cases) != len(cases) {
		return fmt.Errorf("the record has %d cases, and the suite has %d", len(r.Cases), len(cases))
	}
	good := []participanttest.Answer{participanttest.Passed, participanttest.PassedInstead,
		participanttest.NotAsked}
	for i, got := range r.Cases {
		if got.Case != cases[i].Name || !slices.Contains(good, got.Answer) {
			return fmt.Errorf("the record has %q (%s) where the suite has %q", got.Case,
				got.Answer, cases[i].Name)
		}
	}
	return nil
}
