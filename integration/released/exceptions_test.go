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
func exceptions() []exception {
	const withoutKey = "Gavel.transaction(2) was * is optional TransactionOptions & object()"
	return []exception{
		{"1bcc9ae", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added",
			"generated clients of gRPC grow with their service, and only generated code has them"},
		{"d496415c", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added", "as for 1bcc9ae"},
		{"bc893add", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added", "as for 1bcc9ae"},
		{"164c6105", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added", "as for 1bcc9ae"},
		{"d496415c", "api.txt", "./participant/postgres/pgbranch.SightSQL: value changed",
			"the query has the same columns, and also works at a server without WAL positions"},
		{"1bcc9ae", "api.txt", "./txn/mutant.*: value changed",
			"the numbers of mutants followed their order, and tests choose mutants by name"},
		{"1bcc9ae", "surface.txt", "flag gavel exec --coordinator",
			"the default is GAVEL_ADDR, and without it the address that it was"},
		{"1bcc9ae", "surface.txt", "flag gavel tx --coordinator", "as for gavel exec"},
		{"1bcc9ae", "surface.txt", "json coordinator finding.* is gone",
			"the type is checkup.Finding now, and its JSON is the same"},
		{"bc893add", "python.txt", "(token) was str | None, is str | Callable[[], str] | None",
			"the parameter also takes a function, and a string or None works as before"},
		{"d496415c", "python.txt", "(token) was str | None, is str | Callable[[], str] | None",
			"as for bc893add"},
		{"bc893add", "python.txt", "django.atomic(*) was str, is Any",
			"atomic also takes Django's positional arguments, and aliases work as before"},
		{"bc893add", "python.txt", "django.atomic was * Atomic, is FunctionDef, returns Any",
			"the overload for aliases returns Atomic, and only a bare @atomic returns a function"},
		{"164c6105", "python.txt", "GlobalIsolation can be Literal[*] is gone",
			"the type has further levels, and keeps the released ones"},
		{"bc893add", "python.txt", "GlobalIsolation can be Literal[*] is gone", "as for 164c6105"},
		{"164c6105", "typescript.txt", withoutKey,
			"options with an idempotencyKey select another overload, and others work as before"},
		{"bc893add", "typescript.txt", withoutKey, "as for 164c6105"},
		{"d496415c", "typescript.txt", withoutKey, "as for 164c6105"},
	}
}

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
		if _, err := os.Stat(filepath.Join("testdata", e.release, e.file)); err != nil {
			t.Errorf("exception %q: %v", e.says, err)
		}
	}
}
