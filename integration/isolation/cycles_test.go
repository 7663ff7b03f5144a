//go:build integration || soak

package isolation

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/integration/isolation/cycles"
)

// textbook has a history for each class, and some that are fine.
//
//nolint:funlen // one entry for each class
func textbook() map[string]struct{ history, want, why string } {
	return map[string]struct{ history, want, why string }{
		"no transaction": {"", "no anomaly", ""},
		"one after the other": {`
			T1 ok 1-2 a.x+1 b.y+1
			T2 ok 3-4 a.x=1 a.x+2 a.x=1,2 b.y=1
			T3 ok 5-6 a.x=1,2 b.y=1`, "no anomaly", ""},
		"a value that no transaction appended": {`
			T1 ok a.x+1
			T2 ok a.x=1,7`, "garbage read 1", "T2 saw 7 in a.x, which no transaction appended"},
		"an append that happened twice": {`
			T1 ok a.x+1
			T2 ok a.x=1,1`, "garbage read 1", "T2 saw 1 twice in a.x"},
		"two orders": {`
			T1 ok a.x+1
			T2 ok a.x+2
			T3 ok a.x=1,2
			T4 ok a.x=2`, "incompatible order 1",
			"T4 and T3 saw orders of a.x that exclude each other"},
		"a transaction without its own append": {`
			T1 ok a.x+1 a.x=`, "internal 1", "T1 reads a.x, and does not see exactly its earlier"},
		"a transaction that sees the future": {`
			T1 ok a.x=1 a.x+1`, "internal 1", "T1 reads a.x, and does not see exactly its earlier"},
		"G1a, what was rolled back": {`
			T1 aborted a.x+1
			T2 ok a.x=1`, "G1a 1", "T2 saw the 1 that T1 appended to a.x, and T1 was rolled back"},
		"G1b, an intermediate state": {`
			T1 ok a.x+1 a.x+2
			T2 ok a.x=1
			T3 ok a.x=1,2`, "G1b 1", "T2 saw a.x when T1 had appended 1 to it, and not yet all"},
		"half of a transaction": {`
			T1 ok a.x+1 b.y+2
			T2 ok a.x=1 b.y=`, "vanished transaction 1",
			"T2 saw the 1 that T1 appended to a.x, and read b.y without the 2 that T1 appended"},
		"half of a transaction, below a newer one": {`
			T1 ok a.x+1 b.y+2
			T2 ok a.x+3
			T3 ok b.y= a.x=1,3`, "fractured read 1", "T3 saw the 1 that T1 appended to a.x"},
		"a writer that misses the previous holder of its lock": {`
			T1 ok a.x+1 b.y+2
			T2 ok a.x+3 a.x=1,3 b.y= b.z+4`, "vanished transaction 1", "T2 saw the 1 that T1"},
		"a writer with read skew": {`
			T1 ok a.x+1 b.y+2
			T2 ok b.y= a.x=1 a.z+3`, "fractured read 1", "and read b.y without the 2 that T1"},
		"a transaction that is missed, seen, and seen again": {`
			T1 ok a.x+1 b.y+2
			T2 ok b.y= a.x=1 b.y=2`, "non-repeatable read 1, fractured read 1", ""},
		"a transaction that is missed, seen, and missed again": {`
			T1 ok a.x+1 b.y+2
			T2 ok b.y= a.x=1 b.y=`, "vanished transaction 1", "and read b.y without the 2 that T1"},
		"lost update of a transaction that did not read": {`
			T1 ok a.x+1
			T2 ok a.x= a.x+2
			T3 ok a.x=1,2`, "lost update 1",
			"T2 read a.x without the 1 that T1 appended, and then appended to it"},
		"an append without a read, after an update": {`
			T1 ok a.x+1
			T2 ok a.x= a.x+2
			T3 ok a.x=2,1`, "no anomaly", ""},
		"lost update": {`
			T1 ok a.x= a.x+1
			T2 ok a.x= a.x+2
			T3 ok a.x=1,2`, "lost update 1", "T1 and T2 both read a.x with 0 values"},
		"lost update that no later read shows": {`
			T1 ok a.x= a.x+1
			T2 ok a.x= a.x+2`, "lost update 1", "T1 and T2 both read a.x with 0 values"},
		"G0, two appends in different orders": {`
			T1 ok a.x+1 b.y+1
			T2 ok a.x+2 b.y+2
			T3 ok a.x=1,2
			T4 ok b.y=2,1`, "G0 1", "T2 appended 2 to a.x after T1; T1 appended 1 to b.y after T2"},
		"G1c, each sees the other": {`
			T1 ok a.x+1 b.y=1
			T2 ok b.y+1 a.x=1`, "G1c 1",
			"T2 saw the 1 that T1 appended to a.x; T1 saw the 1 that T2 appended to b.y"},
		"G-single, the later one of two": {`
			T1 ok a.x+1
			T2 ok a.x=1 b.y+1
			T3 ok a.x= b.y=1`, "G-single 1", "T3 read a.x without the 1 that T1 appended; " +
			"T2 saw the 1 that T1 appended to a.x; T3 saw the 1 that T2 appended to b.y"},
		"G-single, a writer that builds on the later one of two": {`
			T1 ok a.x+1 a.z+1
			T2 ok a.z=1 b.y+1
			T3 ok a.x= b.y+2
			T4 ok b.y=1,2`, "G-single 1", "T3 appended 2 to b.y after T2"},
		"a read that changes": {`
			T1 ok a.x+1
			T2 ok a.x= a.x=1`, "non-repeatable read 1",
			"T2 saw 0 values of others in a.x, and then 1"},
		"G2, write skew": {`
			T1 ok a.x= b.y+1
			T2 ok b.y= a.x+1`, "G2 1", "T1 read a.x without the 1 that T2 appended; T2 read b.y " +
			"without the 1 that T1 appended"},
		"G2, a long fork": {`
			T1 ok a.x+1
			T2 ok b.y+1
			T3 ok a.x=1 b.y=
			T4 ok a.x= b.y=1`, "G2 1", "T3 read b.y without the 1 that T2 appended"},
		"G0-realtime": {`
			T1 ok 1-2 a.x+1
			T2 ok 3-4 a.x+2
			T3 ok 5-6 a.x=2,1`, "G0-realtime 1",
			"T1 appended 1 to a.x after T2; T2 began after T1 had ended"},
		"G1c-realtime": {`
			T1 ok 1-2 a.x=1
			T2 ok 3-4 a.x+1`, "G1c-realtime 1",
			"T1 saw the 1 that T2 appended to a.x; T2 began after T1 had ended"},
		"a stale read": {`
			T1 ok 1-2 a.x+1
			T2 ok 3-4 a.x=`, "stale read 1", "T2 began after T1 had ended, and read a.x without"},
		"a stale read of an older state": {`
			T1 ok 1-9 a.x+1
			T2 ok 1-2 a.x+2
			T3 ok 3-4 a.x=
			T4 ok 9-9 a.x=1,2`, "stale read 1", "T3 began after T2 had ended, and read a.x"},
		"G-single-realtime, the later one of two": {`
			T1 ok 1-2 a.x+1
			T2 ok 3-4 b.y+1
			T3 ok 1-5 a.x= b.y=1`, "G-single-realtime 1", "T3 read a.x without the 1 that T1 " +
			"appended; T2 began after T1 had ended; T3 saw the 1 that T2 appended to b.y"},
		"a read at the same time is not stale": {`
			T1 ok 1-3 a.x+1
			T2 ok 3-4 a.x=`, "no anomaly", ""},
		"G2-realtime": {`
			T1 ok 1-9 a.x= b.y+1
			T2 ok 1-2 a.x+1
			T3 ok 3-4 b.y=`, "G2-realtime 1", "T3 began after T2 had ended"},
		"an unknown outcome that uncommitted saw": {`
			T1 unknown 1-2 a.x+1 b.y+1
			T2 ok 3-4 a.x= b.y=`, "no anomaly", ""},
		"an unknown outcome that was seen": {`
			T1 unknown a.x+1 b.y+1
			T2 ok a.x=1
			T3 ok a.x=1 b.y=`, "vanished transaction 1", "T3 saw the 1 that T1 appended to a.x"},
		"an unknown outcome that ended late": {`
			T1 unknown 1-2 a.x+1
			T2 ok 3-4 a.x=
			T3 ok 5-6 a.x=1`, "no anomaly", ""},
	}
}

func TestTextbookAnomalies(t *testing.T) {
	for name, c := range textbook() {
		t.Run(name, func(t *testing.T) {
			report := check(t, c.history)
			if got := report.String(); got != c.want {
				t.Errorf("found %s, want %s\n%v", got, c.want, report.Shown)
			}
			if c.why == "" {
				return
			}
			if len(report.Shown) != 1 || !strings.Contains(report.Shown[0].String(), c.why) {
				t.Errorf("%v does not say %q", report.Shown, c.why)
			}
		})
	}
}

// check looks at a history in real time, which says nothing about one without times.
func check(t *testing.T, text string) *cycles.Report {
	t.Helper()
	h, err := cycles.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	report, err := cycles.Check(h, true)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func TestHistoriesThatSayNothing(t *testing.T) {
	for text, want := range map[string]string{
		"T1 ok a.x+1\nT2 ok a.x+1": "cycles: 1 is appended to a.x by T1 and by T2",
		"T1 ok 7-3 a.x+1":          "cycles: T1 began at 7 and ended at 3",
	} {
		h, err := cycles.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = cycles.Check(h, true); err == nil || err.Error() != want {
			t.Errorf("%s: error %v, want %s", text, err, want)
		}
	}
}

func TestMalformedHistoryIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"T1":        "cycles: line 1: T1 has no outcome",
		"\nT1 fine": `cycles: line 2: outcome must be one of unknown, ok, aborted (got "fine")`,
		"T1 ok 5": "cycles: line 1: time must be two numbers from 0 to 9223372036854775807, " +
			`as 10-25 (got "")`,
		"T1 ok 1-2 a.x": `cycles: line 1: operation must be LIST+VALUE or LIST=VALUES (got "a.x")`,
		"T1 ok +1":      `cycles: line 1: operation must be LIST+VALUE or LIST=VALUES (got "+1")`,
		"T1 ok a.x+":    `cycles: line 1: value must be a whole number (got "")`,
		"T1 ok a.x+1,2": `cycles: line 1: an append must have one value (got "a.x+1,2")`,
		"T1 ok a.x=1,b": `cycles: line 1: value must be a whole number (got "b")`,
	} {
		if _, err := cycles.Parse(text); err == nil || err.Error() != want {
			t.Errorf("%q: error %v, want %s", text, err, want)
		}
	}
}

// FuzzParse wants every history that is read to be written as something that reads the same, and to
// be checked without a panic.
func FuzzParse(f *testing.F) {
	for _, c := range textbook() {
		f.Add(c.history)
	}
	f.Fuzz(func(t *testing.T, text string) {
		h, err := cycles.Parse(text)
		if err != nil {
			return
		}
		again, err := cycles.Parse(h.String())
		if err != nil || again.String() != h.String() {
			t.Fatalf("%q is written as %q, and that is read as %q, error %v", text, h, again, err)
		}
		_, _ = cycles.Check(h, true)
	})
}
