//go:build integration || soak

package clients

import (
	"sync"
	"testing"
)

// sampledLibraries are in the gate. The soak has all libraries.
const sampledLibraries = transports + " sqlalchemy-session django typeorm jpa-boot4"

// narrowRows take long, and depend little on the library. The gate runs them with these libraries.
var narrowRows = map[string]string{"barrier-timeout": "", "barrier-fails": oneOfEach,
	"barrier-by-default": oneOfEach, "barrier-refuses": oneOfEach,
	"soft-time-limit": "psycopg django", "plain-timeout": oneOfEach,
	"unknown-database": transports + " django", "callee-killed": "", "aftermath-slow": "",
	"pool-in-outage": "psycopg asyncpg sqlalchemy-session pg jdbc"}

func isSampled(l *library, b behaviour) bool {
	if only, found := narrowRows[b.name]; found {
		return l.isIn(only)
	}
	return l.can(b) && l.isIn(sampledLibraries)
}

// TestSampledContract runs all behaviours with some libraries of each language. The others are
// built on the same code.
func TestSampledContract(t *testing.T) {
	t.Parallel()
	runBehaviours(t, isSampled)
}

// runBehaviours runs each behaviour with all of its chosen libraries at the same time. The options
// change each trial before it starts.
func runBehaviours(
	t *testing.T, isChosen func(*library, behaviour) bool, options ...func(*trial),
) *results {
	return newWorld(t).runRows(t, behaviours(), isChosen, options...)
}

func (w *world) runRows(
	t *testing.T, rows []behaviour, isChosen func(*library, behaviour) bool,
	options ...func(*trial),
) *results {
	results := newResults(func(l *library, b behaviour) bool {
		return w.suits(l) && isChosen(l, b)
	})
	all, size := map[*language]*drivers{}, 0
	for _, l := range allLanguages {
		all[l] = &drivers{t: t, language: l}
		size += len(l.libraries)
	}
	if w.hasDelegate() {
		all[goLanguage] = goDrivers(t)
		size++
	}
	for _, b := range rows {
		t.Run(b.name, func(t *testing.T) {
			p := &party{size: size}
			var trials, ready sync.WaitGroup
			ready.Add(size)
			for language, d := range all {
				for _, l := range language.libraries {
					trials.Go(func() {
						isReady := sync.OnceFunc(ready.Done)
						defer p.leave()
						defer isReady()
						if !results.isChosen(l, b) {
							return
						}
						t.Run(language.name+"/"+l.name, func(t *testing.T) {
							driver := d.get(t, l)
							// A starting driver would use up the others' short timeouts.
							isReady()
							ready.Wait()
							c := w.newTrial(l, driver, p, hang)
							for _, option := range options {
								option(c)
							}
							if err := c.try(b); err != nil {
								t.Fatal(err)
							}
							results.notePass(t, w, driver, l)
						})
					})
				}
			}
			trials.Wait()
		})
	}
	return results
}
