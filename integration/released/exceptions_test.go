//go:build integration || soak

package released

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// exception is a deliberate break of one release. The report of the break contains the words of
// says, where a * stands for any others.
type exception struct{ release, file, says, reason string }

func (e exception) excuses(what string) bool {
	words := strings.ReplaceAll(regexp.QuoteMeta(e.says), `\*`, ".*")
	return regexp.MustCompile(words).MatchString(what)
}

// exceptions are all breaks that are meant. A wrong result that was corrected is none.
//
// A new call adds a method to a generated gRPC client interface. Only generated code implements
// those interfaces, so excuse it in api.txt with "./proto/gavel/v1.*ServiceClient.*: added".
func exceptions() []exception { return nil }

// excuse applies the exceptions for one file of one release. It returns the breaks that remain, and
// the words of the exceptions that matched none.
func excuse(all []exception, release, file string, breaks []string) (left, unused []string) {
	for _, e := range all {
		if e.release != release || e.file != file {
			continue
		}
		if !slices.ContainsFunc(breaks, e.excuses) {
			unused = append(unused, e.says)
		}
		breaks = slices.DeleteFunc(slices.Clone(breaks), e.excuses)
	}
	return breaks, unused
}

func TestExceptionExcusesOneRelease(t *testing.T) {
	all := []exception{{"old", "api.txt", "a.*: removed", ""}, {"old", "api.txt", "stale", ""}}
	breaks := []string{"a.F: removed", "b.G: removed"}
	left, unused := excuse(all, "old", "api.txt", breaks)
	if !slices.Equal(left, breaks[1:]) || !slices.Equal(unused, []string{"stale"}) {
		t.Errorf("its release: %q remain, and %q are unused", left, unused)
	}
	if left, _ := excuse(all, "new", "api.txt", breaks); !slices.Equal(left, breaks) {
		t.Errorf("another release: %q remain", left)
	}
}

func TestExceptionsNameReleasedFiles(t *testing.T) {
	for _, e := range exceptions() {
		_, err := os.Stat(filepath.Join("testdata", e.release, e.file))
		if err != nil && *write == "" { // Writing removes the previous record of the APIs.
			t.Errorf("exception %q: %v", e.says, err)
		}
	}
}
