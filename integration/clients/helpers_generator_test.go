//go:build integration || soak

package clients

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

const (
	// maxDepth is the depth of the innermost nested helper. Each depth has its own rows, because
	// without gavel, a nested helper would wait indefinitely for the rows of the helper around it.
	maxDepth = 2
	// hiddenPrefix starts the name of a value that a program uses, and that the test ignores.
	hiddenPrefix = "hidden"
)

// helperProgram is a generated program. It avoids the differences that docs/reference/helpers.md
// exempts.
type helperProgram struct {
	// focus is the action that at least two of the helpers have.
	focus string
	// steps is the body of the block. It has at most one parallel step.
	steps []step
	// mayBeRefused is true if the program has a form that gavel may refuse.
	mayBeRefused bool
}

// generator creates the programs of one library.
type generator struct {
	rand    *rand.Rand
	library helperLibrary
	// places has the place of each bank that programs use.
	places map[string]place
	// topic limits the actions, if it is not empty.
	topic topic

	isPlain bool
	program helperProgram
	names   int
}

// listActions returns the actions that the library can run at one of the places.
func (g *generator) listActions(places place) []action {
	return slices.DeleteFunc(allActions(), func(a action) bool {
		return a.places&places == 0 || !g.library.can(a.needs) ||
			g.topic != "" && a.topic != g.topic
	})
}

// generatePlain returns a sequential program for each action, without other actions.
func (g *generator) generatePlain() (programs []helperProgram) {
	g.isPlain = true
	defer func() { g.isPlain = false }()
	for _, focus := range g.listActions(g.places[bankA] | g.places[bankB]) {
		programs = append(programs, g.generate(focus, false))
	}
	return programs
}

// generateRound returns a sequential and a concurrent program for each action.
func (g *generator) generateRound() (programs []helperProgram) {
	for _, focus := range g.listActions(g.places[bankA] | g.places[bankB]) {
		programs = append(programs, g.generate(focus, false))
		if g.library.can(hasConcurrency) {
			programs = append(programs, g.generate(focus, true))
		}
	}
	return programs
}

func (g *generator) generate(focus action, isConcurrent bool) helperProgram {
	g.program, g.names = helperProgram{focus: focus.name}, 0
	at := g.pickBank(focus.places)
	var helpers, steps []step
	for range 2 + g.rand.IntN(2) {
		helpers = append(helpers, g.newBuilder(at, nil, isConcurrent).build(focus.name))
	}
	if isConcurrent {
		helpers = []step{{Do: "parallel", Steps: helpers}}
	}
	for _, helper := range helpers {
		steps = append(steps, helper, g.probe(at))
	}
	steps = append(steps, g.newBuilder(g.pickBank(anywhere), nil, false).build(""))
	// A write at each bank makes the commit distributed.
	for _, bank := range banks {
		last := g.newBuilder(bank, nil, false)
		last.increment("wallet")
		if last.place != atMySQL {
			last.observe("public.show_limit()")
		}
		steps = append(steps, last.steps...)
	}
	g.program.steps = steps
	return g.program
}

func (g *generator) pickBank(places place) string {
	found := slices.DeleteFunc(slices.Clone(banks[:]),
		func(bank string) bool { return g.places[bank]&places == 0 })
	return found[g.rand.IntN(len(found))]
}

func (g *generator) pickTenant() string { return []string{"acme", "bolt", "core"}[g.rand.IntN(3)] }

func (g *generator) pickAmount() int { return 1 + g.rand.IntN(20) }

func (g *generator) newName(prefix string) string {
	g.names++
	return fmt.Sprint(prefix, "v", g.names)
}

// probe returns a step that records the settings, and the rows that they make visible. Without
// gavel, a custom setting is null or empty, depending on the connection's past.
func (g *generator) probe(at string) step {
	text := `SELECT concat_ws(' ', current_user, current_setting('search_path'),
		nullif(current_setting('app.claim', true), ''), (SELECT max(tenant) FROM public.doc)) AS v`
	if g.places[at] == atMySQL {
		text = `SELECT concat(1 / 3, '') AS v`
	}
	return step{Do: "sql", At: at, Name: g.newName(""),
		Text: strings.Join(strings.Fields(text), " ")}
}

// loan is a connection that a helper holds around its transaction.
type loan struct{ key, set, reset string }

// helperBuilder creates one helper.
type helperBuilder struct {
	*generator
	at           string
	place        place
	parent       *helperBuilder
	depth        int
	isConcurrent bool

	done  []string
	steps []step
	key   string
	loan  *loan
	fails bool
}

func (g *generator) newBuilder(at string, parent *helperBuilder, isConcurrent bool) *helperBuilder {
	h := &helperBuilder{generator: g, at: at, place: g.places[at], parent: parent,
		isConcurrent: isConcurrent}
	if parent != nil {
		h.depth, h.isConcurrent = parent.depth+1, isConcurrent || parent.isConcurrent
	}
	return h
}

// build returns a helper with the action focus and with about two random actions.
func (h *helperBuilder) build(focus string) step {
	h.steps = append(h.steps, h.probe(h.at))
	available := h.listActions(h.place)
	for _, a := range available {
		// Failures are rare, because most clients then refuse the whole program.
		isRandom := h.rand.IntN(max(len(available), 4)) < 2 &&
			(a.name != "failure" || h.rand.IntN(8) == 0)
		if a.name != focus && (h.isPlain || !isRandom) {
			continue
		}
		if a.isFragile && h.isConcurrent || a.isExclusive && h.parent.hasDone(a.name) {
			h.program.mayBeRefused = true
		}
		a.add(h)
		h.done = append(h.done, a.name)
	}
	h.steps = append(h.steps, h.probe(h.at))
	if h.fails {
		h.steps, h.program.mayBeRefused = append(h.steps, fail), true
	}
	helper := step{Do: "helper", At: h.at, Key: h.key, Steps: h.steps}
	if h.fails {
		helper = try(h.newName(""), helper)
	}
	if h.loan == nil {
		return helper
	}
	h.steps = nil
	if h.loan.set != "" {
		h.run("%s", h.loan.set)
	}
	h.pause()
	h.steps = append(h.steps, h.probe(h.at), helper, h.probe(h.at))
	if h.loan.reset != "" {
		h.run("%s", h.loan.reset)
	}
	return step{Do: "connection", At: h.at, Key: h.loan.key, Steps: h.steps}
}

// hasDone reports whether a helper, or a helper around it, has run an action.
func (h *helperBuilder) hasDone(action string) bool {
	return h != nil && (slices.Contains(h.done, action) || h.parent.hasDone(action))
}

// nest adds helpers that take their own connections. They stay at bank_b once they are there, so
// concurrent helpers take the banks' turns in one order.
func (h *helperBuilder) nest() {
	// At MySQL, no other connection can work while a connection has a setting of its own.
	if h.depth == maxDepth || h.place == atMySQL && h.loan != nil {
		return
	}
	at := max(h.at, h.pickBank(anywhere))
	// Nested siblings, and their parent's siblings, would need more than a pool's connections.
	if h.isConcurrent || !h.library.can(hasConcurrency) || h.rand.IntN(2) == 0 {
		h.steps = append(h.steps, h.newBuilder(at, h, false).build(""))
		return
	}
	if h.library.can(lacksTaskContext) {
		h.program.mayBeRefused = true
	}
	h.steps = append(h.steps, step{Do: "parallel", Steps: []step{
		h.newBuilder(at, h, true).build("row-lock"), h.newBuilder(at, h, true).build("row-lock")}})
}

func (h *helperBuilder) row() string { return fmt.Sprint(runID, "-", h.depth) }

func (h *helperBuilder) table(name string) string {
	if h.place == atMySQL {
		return name
	}
	return "public." + name
}

func (h *helperBuilder) run(format string, args ...any) {
	h.store("", fmt.Sprintf(format, args...))
}

func (h *helperBuilder) store(name, text string) {
	h.steps = append(h.steps, step{Do: "sql", At: h.at, Name: name, Text: text})
}

func (h *helperBuilder) observe(expression string) {
	h.store(h.newName(""), `SELECT concat(`+expression+`, '') AS v`)
}

// readOrdered stores a balance that depends on the order of the helpers, and returns its name. The
// test tries only the orders of the outermost helpers, so it ignores a nested helper's value.
func (h *helperBuilder) readOrdered(from string) string {
	name := h.newName("")
	if h.depth > 0 {
		name = hiddenPrefix + name
	}
	h.store(name, `SELECT concat(bal, '') AS v `+from)
	return name
}

// withdraw writes a balance that it has computed from a read. Only a lock makes that safe.
func (h *helperBuilder) withdraw(table, from string) {
	name := h.readOrdered(from)
	h.pause()
	h.run(`UPDATE %s SET bal = {%s} - %d WHERE id = '%s'`, h.table(table), name, h.pickAmount(),
		h.row())
}

func (h *helperBuilder) increment(table string) {
	h.run(`UPDATE %s SET bal = bal + %d WHERE id = '%s'`, h.table(table), h.pickAmount(), h.row())
}

// pause lets a concurrent helper run between two statements.
func (h *helperBuilder) pause() {
	if h.isConcurrent {
		h.steps = append(h.steps, step{Do: "pause", Amount: 5 + h.rand.IntN(10)})
	}
}
