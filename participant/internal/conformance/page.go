package conformance

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/gavel-tx/gavel/participant/participanttest"
	"github.com/gavel-tx/gavel/participant/service/servicetest"
)

// Adapter is a column of the page.
type Adapter struct {
	// Record is the name that the adapter's test passes to Keep.
	Record string
	// Title is the column heading, Packages implement the adapter, and Owner owns its branches.
	Title    string
	Packages []string
	Owner    string
	// Tested names the backend on which the suite runs.
	Tested string
}

// Adapters are the columns of the page, from left to right.
func Adapters() []Adapter {
	return []Adapter{
		{"postgres", "postgres", []string{"participant/postgres"},
			"the role passed to Begin, which prepares the branch", "PostgreSQL"},
		{"pgsession", "sessions", []string{"participant/session", "participant/postgres/pgsession"},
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

// marks maps each result to its symbol on the page.
var marks = map[participanttest.Answer]string{
	participanttest.Passed: "✓", participanttest.PassedInstead: "(✓)",
	participanttest.NotAsked: "–",
}

// absent marks a case that applies only to services.
const absent = "–"

// Tables renders the page's two tables from the records in dir.
func Tables(dir string) (string, error) {
	records := map[string]Record{}
	for _, a := range Adapters() {
		r, err := readRecord(filepath.Join(dir, a.Record+".json"))
		if err != nil {
			return "", fmt.Errorf("run the suite of %s with -rewrite: %w", a.Packages, err)
		}
		records[a.Record] = r
	}
	cases, err := casesTable(records)
	return capabilitiesTable(records) + "\n" + cases, err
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

func casesTable(records map[string]Record) (string, error) {
	var b strings.Builder
	b.WriteString("| case | requirement |")
	for _, a := range Adapters() {
		fmt.Fprintf(&b, " %s |", a.Title)
	}
	b.WriteString("\n|---|---|" + strings.Repeat("---|", len(Adapters())) + "\n")
	common := participanttest.Cases()
	extra := servicetest.Cases()
	var errs []error
	for _, a := range Adapters() {
		errs = append(errs, checkCaseCount(a, records[a.Record], len(common), len(extra)))
	}
	for i, c := range append(common, extra...) {
		fmt.Fprintf(&b, "| %s | %s |", c.Name, describeRequirement(c))
		for _, a := range Adapters() {
			mark := absent
			if cases := records[a.Record].Cases; i < len(cases) {
				if cases[i].Case != c.Name || marks[cases[i].Answer] == "" {
					errs = append(errs, fmt.Errorf("%s has %q (%s) where the suite has %q; run "+
						"it with -rewrite", a.Record, cases[i].Case, cases[i].Answer, c.Name))
				}
				mark = marks[cases[i].Answer]
			}
			fmt.Fprintf(&b, " %s |", mark)
		}
		b.WriteString("\n")
	}
	return b.String(), errors.Join(errs...)
}

// checkCaseCount verifies that a record has as many cases as its suite. Otherwise a missing case
// would be rendered as not applicable.
func checkCaseCount(a Adapter, r Record, common, extra int) error {
	want := common
	for _, p := range a.Packages {
		if p == "participant/service" {
			want = common + extra
		}
	}
	if len(r.Cases) != want {
		return fmt.Errorf("%s has %d cases, its suite %d; run it with -rewrite", a.Record,
			len(r.Cases), want)
	}
	return nil
}

// describeRequirement returns what a case requires of adapters with and without its trait.
func describeRequirement(c participanttest.Case) string {
	text := fmt.Sprintf("%s (%s)", c.Demands, c.Promise)
	switch {
	case c.Instead != "":
		text += fmt.Sprintf("; without *%s*: %s", c.Needs, c.Instead)
	case c.Needs != "":
		text += fmt.Sprintf("; needs *%s*", c.Needs)
	}
	return text
}
