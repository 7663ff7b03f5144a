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
		{"0.1.0", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added",
			"generated clients of gRPC grow with their service, and only generated code has them"},
		{"0.2.0", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added", "as for 0.1.0"},
		{"0.3.0", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added", "as for 0.1.0"},
		{"0.4.0", "api.txt", "./proto/gavel/v1.*ServiceClient.*: added", "as for 0.1.0"},
		{"0.2.0", "api.txt", "./participant/postgres/pgbranch.SightSQL: value changed",
			"the query has the same columns, and also works at a server without WAL positions"},
		{"0.1.0", "api.txt", "./txn/mutant.*: value changed",
			"the numbers of mutants followed their order, and tests choose mutants by name"},
		{"0.1.0", "surface.txt", "flag gavel exec --coordinator",
			"the default is GAVEL_ADDR, and without it the address that it was"},
		{"0.1.0", "surface.txt", "flag gavel tx --coordinator", "as for gavel exec"},
		{"0.1.0", "surface.txt", "json coordinator finding.* is gone",
			"the type is checkup.Finding now, and its JSON is the same"},
		{"0.3.0", "python.txt", "(token) was str | None, is str | Callable[[], str] | None",
			"the parameter also takes a function, and a string or None works as before"},
		{"0.2.0", "python.txt", "(token) was str | None, is str | Callable[[], str] | None",
			"as for 0.3.0"},
		{"0.3.0", "python.txt", "django.atomic(*) was str, is Any",
			"atomic also takes Django's positional arguments, and aliases work as before"},
		{"0.3.0", "python.txt", "django.atomic was * Atomic, is FunctionDef, returns Any",
			"the overload for aliases returns Atomic, and only a bare @atomic returns a function"},
		{"0.4.0", "python.txt", "GlobalIsolation can be Literal[*] is gone",
			"the type has further levels, and keeps the released ones"},
		{"0.3.0", "python.txt", "GlobalIsolation can be Literal[*] is gone", "as for 0.4.0"},
		{"0.4.0", "typescript.txt", withoutKey,
			"options with an idempotencyKey select another overload, and others work as before"},
		{"0.3.0", "typescript.txt", withoutKey, "as for 0.4.0"},
		{"0.2.0", "typescript.txt", withoutKey, "as for 0.4.0"},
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
