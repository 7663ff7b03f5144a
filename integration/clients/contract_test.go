package clients

import (
	"sync"
	"testing"
)

// TestContract runs each behaviour with all libraries at the same time.
func TestContract(t *testing.T) {
	w, results := newWorld(t), newResults()
	all, size := map[*language]*drivers{}, 0
	for _, l := range allLanguages {
		all[l] = &drivers{t: t, language: l}
		size += len(l.libraries)
	}
	for _, b := range behaviours() {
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
						if !l.can(b) {
							return
						}
						t.Run(language.name+"/"+l.name, func(t *testing.T) {
							driver := d.get(t, l)
							// A starting driver would use up the others' short timeouts.
							isReady()
							ready.Wait()
							if err := w.newTrial(l, driver, p, hang).try(b); err != nil {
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
	results.checkPage(t)
}
