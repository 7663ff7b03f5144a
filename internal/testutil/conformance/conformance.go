// Package conformance generates the tables in docs/internals/adapters.md from the results of
// package participanttest.
//
// Each adapter's test passes its report to [Keep], which compares the report with the adapter's
// golden file in the directory records. Another test compares the page with those files. So each
// check mark on the page comes from a passing run. If a case fails or no longer runs, the adapter's
// test fails.
//
//	suite ── Report ── Keep ──▶ records/kv.json ── Table ──▶ docs/internals/adapters.md
//
// After a change of the suite or of an adapter:
//
//	go test ./participant/kv -run Conformance -rewrite        (and the others)
//	go test ./internal/testutil/conformance -rewrite
//
// To add a column for an adapter, list the adapter in [Adapters] and call Keep in its test.
package conformance

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/participant/participanttest"
)

var rewrite = flag.Bool("rewrite", false,
	"rewrite the record of the adapter, or docs/internals/adapters.md")

// versionPattern extracts 10.11.19-MariaDB from 10.11.19-MariaDB-0+deb12u1-log.
var versionPattern = regexp.MustCompile(`^(format )?[0-9.]+(-MariaDB)?`)

// Record holds an adapter's results from the last run with -rewrite.
type Record struct {
	Kind     string `json:"kind"`
	Proof    string `json:"proof"`
	Shared   bool   `json:"shared"`
	Owners   bool   `json:"owners"`
	OnePhase bool   `json:"one_phase"`
	Delegate bool   `json:"delegate"`
	// Versions lists the server versions of all recorded runs. Keep does not compare them, because
	// every version must give the same results.
	Versions []string `json:"versions"`
	Cases    []Case   `json:"cases"`
}

// Case is a test case and its result.
type Case struct {
	Case   string                 `json:"case"`
	Answer participanttest.Answer `json:"answer"`
}

// Keep fails the test if the report differs from the adapter's record. If go test flags excluded
// cases, Keep compares only the cases that ran. With -rewrite it writes the record instead, which
// requires a complete run without failures.
func Keep(t *testing.T, adapter string, r *participanttest.Report) {
	t.Helper()
	if err := checkOrWriteRecord(filepath.Join(packageDir(), "records"),
		adapter, r, *rewrite); err != nil {
		t.Error(err)
	}
}

func checkOrWriteRecord(dir, adapter string, r *participanttest.Report, write bool) error {
	file := filepath.Join(dir, adapter+".json")
	old, err := readRecord(file)
	if err != nil && (!write || !errors.Is(err, os.ErrNotExist)) {
		return fmt.Errorf("the adapter has no record; write it with -rewrite: %w", err)
	}
	if write {
		return writeRecord(file, old, r)
	}
	return compareWithRecord(old, r)
}

func writeRecord(file string, old Record, r *participanttest.Report) error {
	if !r.Complete() {
		return errors.New("a run that failed or was cut short is no record; run the whole suite")
	}
	next := recordOf(r)
	next.Versions = old.Versions
	v := versionPattern.FindString(r.Version)
	if v != "" && !slices.Contains(next.Versions, v) {
		next.Versions = append(next.Versions, v)
		slices.Sort(next.Versions)
	}
	text, err := json.MarshalIndent(next, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}

// compareWithRecord compares the cases that ran. A complete run must cover the whole record.
func compareWithRecord(old Record, r *participanttest.Report) error {
	var errs []error
	differ := func(what string, now, then any) {
		errs = append(errs, fmt.Errorf("%s: %v, the record says %v; if that is right, write the "+
			"record with -rewrite", what, now, then))
	}
	now := recordOf(r)
	if r.Complete() && len(now.Cases) != len(old.Cases) {
		differ("cases", len(now.Cases), len(old.Cases))
	}
	for _, c := range now.Cases {
		at := slices.IndexFunc(old.Cases, func(o Case) bool { return o.Case == c.Case })
		switch {
		case c.Answer == participanttest.NotRun || c.Answer == participanttest.Failed:
			// A case that did not run has no result, and a failed case has already failed the test.
		case at < 0:
			differ(c.Case, c.Answer, "nothing")
		case old.Cases[at].Answer != c.Answer:
			differ(c.Case, c.Answer, old.Cases[at].Answer)
		}
	}
	now.Cases, now.Versions, old.Cases, old.Versions = nil, nil, nil, nil
	if r.Kind == "" {
		old.Kind = ""
	}
	if fmt.Sprint(now) != fmt.Sprint(old) {
		differ("the adapter", now, old)
	}
	return errors.Join(errs...)
}

func recordOf(r *participanttest.Report) Record {
	out := Record{Kind: r.Kind, Proof: r.Traits.Proof.String(), Shared: r.Traits.Shared,
		Owners: r.Owners, OnePhase: r.Traits.OnePhase, Delegate: r.Traits.Delegate}
	for _, x := range r.Results {
		out.Cases = append(out.Cases, Case{x.Case, x.Answer})
	}
	return out
}

func readRecord(file string) (Record, error) {
	var r Record
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

// packageDir returns the path of this package, relative to a test two or three folders deep.
func packageDir() string {
	const folder = "internal/testutil/conformance"
	if _, err := os.Stat("../../" + folder); err == nil {
		return "../../" + folder
	}
	return "../../../" + folder
}
