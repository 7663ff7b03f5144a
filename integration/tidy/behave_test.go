package tidy

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// packageCase is a package of two files, its code and its tests, and what one rule says about it.
type packageCase struct {
	name, code, tests string
	want              []string
}

func runPackageCases(t *testing.T, rule string, cases []packageCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			tree := snippets(t, map[string]string{
				"a/a.go": "package a\n" + c.code, "a/a_test.go": "package a\n" + c.tests,
			})
			if diff := cmp.Diff(c.want, texts(ruleNamed(t, rule).Check(tree))); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestLeaks(t *testing.T) {
	const guard = "func TestMain(m *testing.M) { testmain.Run(m) }\n"
	want := []string{
		"a:0: starts goroutines (a/a.go), but TestMain does not call testmain.Run"}
	runPackageCases(t, "leaks", []packageCase{
		{name: "no goroutine", code: "func f() {}\n"},
		{name: "a go statement", code: "func f() { go g() }\n", want: want},
		{name: "a wait group", code: "func f() { wg.Go(func() {}) }\n", want: want},
		{name: "an error group in a method", code: "func (T) f() { x.group.Go(g) }\n", want: want},
		{name: "guarded", code: "func f() { go g() }\n", tests: guard},
		{name: "a helper that runs no tests", code: "func f() { go g() }\n",
			tests: "func help(m *testing.M) { testmain.Run(m) }\n", want: want},
		{name: "a TestMain that does not ask", code: "func f() { go g() }\n",
			tests: "func TestMain(m *testing.M) { m.Run() }\n", want: want},
		{name: "a method named TestMain", code: "func f() { go g() }\n",
			tests: "func (s) TestMain() { testmain.Run(m) }\n", want: want},
		{name: "goroutines of tests alone", tests: "func f() { go g() }\n"},
	})
}
