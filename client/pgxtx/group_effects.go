package pgxtx

import (
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// effects are the reasons why SQL cannot share a transaction. They are found by a plain text
// search, so a word in a comment counts too. Such a false match only costs speed.
type effects uint8

const (
	// readsXID: the SQL reads the XID, which members share.
	readsXID effects = 1 << iota
	// leavesSetting: it changes a setting whose name is computed, or that only a superuser can
	// restore.
	leavesSetting
	// changesNames: it changes how later statements are parsed. A group parses all of them first.
	changesNames
	// preventsPrepare: PostgreSQL cannot prepare its transaction.
	preventsPrepare
)

const xidFunctions = "txid_current txid_current_if_assigned pg_current_xact_id " +
	"pg_current_xact_id_if_assigned"

// These patterns apply to the source of a function, in lower case.
var (
	// The captured name is empty unless it is a plain literal.
	setConfigCall = regexp.MustCompile(`\bset_config"?\s*\(\s*(?:'+([\w.$]+)'+(?:::text)?\s*,)?`)
	// This also matches UPDATE ... SET, but names that are not settings are ignored later. The
	// pattern allows repeated keywords, because a preceding SQL comment may end in a keyword.
	setCommand = regexp.MustCompile(`\b(?:(?:re)?set\s+(?:(?:local|session)\s+)?)+([\w."$]+)`)
	unknownSet = regexp.MustCompile(`(?:['$](?:re)?set|\bset\s+(?:local|session))\s+[\w."]*[%']|` +
		`\breset\s+all\b|\bsession\s+authorization\b|\bupdate\s+(?:pg_catalog\.)?pg_settings\b`)
	createTemporary = regexp.MustCompile(`\bcreate\s+(?:(?:local|global)\s+)?temp(?:orary)?\b`)
)

// function is a function or procedure of the application.
type function struct {
	Name, Source, Language string
	// IsImplicit: a statement can run it without naming it, by a trigger, default, policy or view.
	IsImplicit bool
}

// functionEffects records how a database's functions restrict the sharing of transactions.
type functionEffects struct {
	// byWord maps a word to the effects of SQL that contains it. byText caches them by statement.
	byWord, byText map[string]effects
	// settings lists the restorable settings that functions change.
	settings []string
	// implicit names one function for each effect that any statement can have.
	implicit map[effects]string
	// catchesCancel: a function may handle the error of a cancelled statement.
	catchesCancel bool
	// opensCursor: a function may leave a cursor open.
	opensCursor bool
}

// findEffects searches the functions. isSettable tells for each of the server's settings whether
// every role can change it.
func findEffects(functions []function, isSettable map[string]bool) *functionEffects {
	x := &functionEffects{byWord: map[string]effects{}, byText: map[string]effects{},
		implicit: map[effects]string{}}
	callers := map[string][]function{}
	for _, f := range functions {
		for _, word := range slices.Compact(slices.Sorted(splitWords(f.Source))) {
			callers[word] = append(callers[word], f)
		}
	}
	for word := range splitWords("xmin " + xidFunctions) {
		x.propagateToCallers(function{Name: word}, readsXID, callers)
	}
	for _, f := range functions {
		source := strings.ToLower(f.Source)
		x.propagateToCallers(f, x.searchSource(source, isSettable), callers)
		x.catchesCancel = x.catchesCancel || f.Language != "sql" && f.Language != "plpgsql"
	}
	for word := range splitWords("query_canceled operator_intervention 57014 57000") {
		x.catchesCancel = x.catchesCancel || callers[word] != nil
	}
	x.opensCursor = callers["cursor"] != nil || callers["open"] != nil
	// Many functions notify only occasionally, so a group detects them from failed commits instead.
	maps.Copy(x.byWord, map[string]effects{"pg_notify": preventsPrepare,
		"pg_settings": leavesSetting})
	return x
}

// propagateToCallers assigns effects to a function and to its direct and indirect callers.
func (x *functionEffects) propagateToCallers(f function, e effects, callers map[string][]function) {
	for _, one := range []effects{readsXID, leavesSetting} {
		if f.IsImplicit && e&one != 0 {
			x.implicit[one] = f.Name
		}
	}
	for word := range splitWords(f.Name) {
		if x.byWord[word]&e == e {
			continue
		}
		x.byWord[word] |= e
		for _, caller := range callers[word] {
			x.propagateToCallers(caller, e, callers)
		}
	}
}

// searchSource returns the effects of a function's own statements, and adds to x.settings.
func (x *functionEffects) searchSource(source string, isSettable map[string]bool) (e effects) {
	if unknownSet.MatchString(source) {
		e |= leavesSetting
	}
	if createTemporary.MatchString(source) {
		e |= preventsPrepare
	}
	for _, match := range slices.Concat(setConfigCall.FindAllStringSubmatch(source, -1),
		setCommand.FindAllStringSubmatch(source, -1)) {
		name := strings.ReplaceAll(match[1], `"`, "")
		switch name {
		case "time":
			name = "timezone"
		case "schema":
			name = "search_path"
		}
		if name == "search_path" || name == "role" {
			e |= changesNames
		}
		canSet, isKnown := isSettable[name]
		switch {
		case name == "", name == "transaction", name == "transaction_read_only", isKnown && !canSet:
			e |= leavesSetting
		case slices.Contains(x.settings, name):
		case isKnown, name == "role", strings.Contains(name, "."):
			x.settings = append(x.settings, name)
		}
	}
	return e
}

// ofStatement returns the effects that a statement may have.
func (x *functionEffects) ofStatement(sql string) effects {
	e, isKnown := x.byText[sql]
	if isKnown {
		return e
	}
	for word := range splitWords(sql) {
		e |= x.byWord[word]
	}
	if len(x.byText) < maxPreparedTexts {
		x.byText[sql] = e
	}
	return e
}

func splitWords(sql string) iter.Seq[string] {
	return strings.FieldsFuncSeq(strings.ToLower(sql), func(r rune) bool {
		return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	})
}
