//go:build integration || soak

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// mutant is a client without one protection. A behaviour must fail for it, with a library.
type mutant struct {
	behaviour, library string
	// In file, below the client's folder, old stands once, and is replaced by new.
	file, old, new string
	// says is a part of the failure.
	says string
	// sampled mutants are in the gate too.
	sampled bool
}

// mutantLimit is shorter than hang, because some mutants wait indefinitely.
const mutantLimit = 15 * time.Second

func (m mutant) apply(dir string) (file string, text []byte, err error) {
	file = filepath.Join(dir, m.file)
	text, err = os.ReadFile(file)
	if n := strings.Count(string(text), m.old); err == nil && n != 1 {
		err = fmt.Errorf("%s has %q %d times, want once", m.file, m.old, n)
	}
	return file, []byte(strings.Replace(string(text), m.old, m.new, 1)), err
}

// write changes a copy of the client.
func (m mutant) write(t *testing.T, dir string) {
	file, text, err := m.apply(dir)
	if err == nil {
		err = os.WriteFile(file, text, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// withoutMutants has the behaviours that concern neither data safety, nor blocking, nor access.
// The row aftermath-slow shares the mutants of aftermath.
var withoutMutants = strings.Fields(`round-trips next-begin has-work failure-reports retries
	underscore-host native-errors cannot-prepare old-library join-after-rollback
	aftermath-slow`)

func TestEveryBehaviourHasAMutant(t *testing.T) {
	for _, l := range allLanguages {
		for _, b := range behaviours() {
			can := func(l *library) bool {
				return l.can(b) && !slices.Contains(withoutMutants, b.name)
			}
			fails := func(m mutant) bool { return m.behaviour == b.name }
			if slices.ContainsFunc(l.libraries, can) && !slices.ContainsFunc(l.mutants, fails) {
				t.Errorf("%s has no mutant for %s", l.name, b.name)
			}
		}
		dir, all := clientFolder(t, l), slices.Clone(l.mutants)
		for _, m := range isolationMutants(l) {
			all = append(all, m.asMutant())
		}
		for _, m := range all {
			if _, _, err := m.apply(dir); err != nil {
				t.Errorf("%s, %s: %v", l.name, m.behaviour, err)
			}
		}
	}
}

func TestSampledMutants(t *testing.T) {
	t.Parallel()
	killMutants(t, true, allLanguages...)
}

func killMutants(t *testing.T, sample bool, languages ...*language) {
	w := newWorld(t)
	for _, l := range languages {
		for _, m := range l.mutants {
			if m.sampled || !sample {
				t.Run(m.behaviour+"/"+m.library, func(t *testing.T) { w.killMutant(t, l, m) })
			}
		}
	}
}

func (w *world) killMutant(t *testing.T, language *language, m mutant) {
	b, found := findBehaviour(m.behaviour)
	i := slices.IndexFunc(language.libraries, func(l *library) bool { return l.name == m.library })
	if !found || i < 0 || m.says == "" {
		t.Fatalf("the mutant lacks its behaviour, library or failure: %+v", m)
	}
	d := &drivers{t: t, language: language, edit: m.write}
	l := language.libraries[i]
	err := w.newTrial(l, d.get(t, l), &party{size: 1}, mutantLimit).try(b)
	if err == nil || !strings.Contains(err.Error(), m.says) {
		t.Errorf("the failure is %v, want one with %q", err, m.says)
	}
}
