//go:build integration || soak

package clients

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

var rewrite = flag.Bool("rewrite", false, "write the table in docs/reference/libraries.md")

// results are what runBehaviours has seen of each library.
type results struct {
	isChosen func(*library, behaviour) bool

	mu       sync.Mutex
	passed   map[*library]int
	versions map[*library]string
}

func newResults(isChosen func(*library, behaviour) bool) *results {
	return &results{isChosen: isChosen,
		passed: map[*library]int{}, versions: map[*library]string{}}
}

func (r *results) notePass(t *testing.T, w *world, driver *testproc.Process, l *library) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.passed[l]++; r.versions[l] != "" || driver.Ended() {
		return
	}
	var versions map[string]string
	_, body, err := w.send(t.Context(), http.MethodGet, driver.URL()+"/versions", nil)
	if err = cmp.Or(err, json.Unmarshal(body, &versions)); err != nil || versions[l.name] == "" {
		t.Errorf("the driver names no version: %s (%v)", body, err)
	}
	r.versions[l] = versions[l.name]
}

// table returns false unless every library has passed all of its chosen behaviours.
func (r *results) table() (string, bool) {
	var b strings.Builder
	b.WriteString("| language | libraries |\n|---|---|\n")
	byName := func(a, b *language) int { return cmp.Compare(b.name, a.name) }
	for _, language := range slices.SortedFunc(slices.Values(allLanguages), byName) {
		var titles []string
		for _, l := range language.libraries {
			cannot := func(b behaviour) bool { return !r.isChosen(l, b) }
			if r.passed[l] != len(slices.DeleteFunc(behaviours(), cannot)) {
				return "", false
			}
			if l.title != "" {
				titles = append(titles, l.title+" "+r.versions[l])
			}
		}
		fmt.Fprintf(&b, "| [%s](../guides/%s.md) | %s |\n", language.title, language.name,
			strings.Join(titles, "; "))
	}
	return b.String(), true
}

// checkPage compares docs/reference/libraries.md with the results of a whole run.
func (r *results) checkPage(t *testing.T) {
	const page = root + "/docs/reference/libraries.md"
	const first = "<!-- the table is written by go test in integration/clients -->\n\n"
	const last = "\n<!-- end of the table of the clients -->"
	table, whole := r.table()
	if !whole {
		return
	}
	text, err := os.ReadFile(page)
	before, rest, _ := strings.Cut(string(text), first)
	_, after, found := strings.Cut(rest, last)
	want := before + first + table + last + after
	switch {
	case !found:
		t.Errorf("%s has no place for the table (%v)", page, err)
	case *rewrite:
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Error(err)
		}
	case want != string(text):
		t.Errorf("%s lacks the libraries that ran; write it with -run TestContract -rewrite", page)
	}
}
