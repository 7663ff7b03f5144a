package pglocal

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Effect is something that a statement does, and that other helpers could notice.
type Effect struct {
	Kind Kind
	// Name is a table or a cursor, if it is known. It is "session" for a session's advisory lock.
	Name string
}

// Kind is the kind of an effect, as the catalog query spells it.
type Kind string

// "Effects" in clients/DESIGN.md lists the causes of each kind.
const (
	Locks       Kind = "locks"
	Advises     Kind = "advises"
	Changes     Kind = "changes"
	Drops       Kind = "drops"
	Empties     Kind = "empties"
	Keeps       Kind = "keeps"
	Fills       Kind = "fills"
	Cursor      Kind = "cursor"
	Constraints Kind = "constraints"
	Sets        Kind = "sets"
	Configures  Kind = "configures"
	Recalls     Kind = "recalls"
)

// Text is what the SQL of a statement shows. It is immutable.
type Text struct {
	// Code has no comments, and only empty literals.
	Code string
	// IsRead is true if the text certainly writes nothing.
	IsRead bool
	// Assigned has the user variables of MySQL that the text may assign, each with its "@".
	Assigned []string

	effects []Effect
	// words has the names and keywords in Code. excerpt has the code around the searches' keywords.
	words   map[string]bool
	excerpt string
	// calls has the words before a parenthesis. tables has the tables that the text writes.
	calls, tables []string
}

func compileSearch(pattern string) *regexp.Regexp { return regexp.MustCompile(`(?i)` + pattern) }

// search is a pattern, with the words of which each match has one. Go's regular expressions are
// slow, so only the code around such words is searched.
type search struct {
	pattern  *regexp.Regexp
	keywords []string
}

// searchMargin is longer than the rest of any match, except for a temporary table's definition.
const searchMargin = 1024

// searchKeywords has the keywords of all searches. It is complete after initialization.
var searchKeywords = map[string]bool{}

func newSearch(pattern, keywords string) search {
	for keyword := range strings.FieldsSeq(keywords) {
		searchKeywords[keyword] = true
	}
	return search{compileSearch(pattern), strings.Fields(keywords)}
}

var (
	doSearch          = newSearch(doPattern, "do")
	lockSearch        = newSearch(lockPattern, "for lock")
	procedureSearch   = newSearch(procedurePattern, "call")
	writeSearch       = newSearch(writePattern, "insert copy update delete merge replace truncate")
	upsertSearch      = newSearch(upsertPattern, "do duplicate")
	temporarySearch   = newSearch(temporaryPattern, "temp temporary pg_temp commit")
	cursorSearch      = newSearch(cursorPattern, "cursor")
	constraintsSearch = newSearch(constraintsPattern, "constraints")
	configureSearch   = newSearch(configurePattern, "set use")
	recallSearch      = newSearch(recallPattern,
		"currval lastval last_insert_id row_count found_rows")
	advisorySearch = newSearch(advisoryPattern, `get_lock pg_advisory_lock pg_try_advisory_lock
		pg_advisory_lock_shared pg_try_advisory_lock_shared pg_advisory_xact_lock
		pg_try_advisory_xact_lock pg_advisory_xact_lock_shared pg_try_advisory_xact_lock_shared`)
)

// readOnlyCalls has keywords that precede a parenthesis, and common functions that write nothing.
var readOnlyCalls = strings.Fields(`abs age all and any array array_agg array_length as avg
	between bool_and bool_or by cardinality case cast ceil char char_length coalesce concat
	concat_ws convert count current_schemas current_setting date date_add date_format date_part
	date_sub date_trunc decimal dense_rank distinct else except exists extract filter floor from
	gen_random_uuid generate_series greatest group_concat having if ifnull ilike in intersect join
	json_agg json_build_object json_extract jsonb_agg jsonb_build_object lag lateral lead least
	left length like limit lower materialized max min not now nullif numeric on or over pg_sleep
	plainto_tsquery position random rank replace right round row row_number select set_config
	sleep split_part string_agg substr substring sum then timestamp to_char to_date to_json
	to_jsonb to_timestamp to_tsquery to_tsvector trim union unnest upper using values varchar
	version websearch_to_tsquery when where`)

func (t *Text) findAll(s search) [][]string {
	if !slices.ContainsFunc(s.keywords, t.Mentions) {
		return nil
	}
	return s.pattern.FindAllStringSubmatch(t.excerpt, -1)
}

// Mentions reports whether the code has a word, which must be in lower case.
func (t *Text) Mentions(word string) bool { return t.words[word] }

// Writes reports whether the text names the table as the target of a write.
func (t *Text) Writes(table string) bool { return slices.Contains(t.tables, table) }

func scanText(text string, d Dialect) *Text {
	t := newText(extractCode(text, d, dropContent))
	if d == PostgreSQL && t.findAll(doSearch) != nil {
		t = newText(extractCode(text, d, func(body string) string {
			return extractCode(body, d, func(literal string) string { return literal })
		}))
		t.add(Sets, "")
	}
	t.findLocks(d)
	t.findWrites()
	t.findSessionState(d)
	switch first, _ := pgbranch.FirstWord(strings.TrimLeft(t.Code, "( \t\r\n")); first {
	case "SELECT", "SHOW", "VALUES", "TABLE", "WITH":
		t.IsRead = !pgbranch.Several(t.Code) && t.tables == nil && !t.Mentions("into") &&
			!slices.ContainsFunc(t.calls, func(call string) bool {
				return !slices.Contains(readOnlyCalls, call)
			})
	}
	return t
}

func newText(code string) *Text {
	t := &Text{Code: code, words: map[string]bool{}}
	isCalled := map[string]bool{}
	var excerpt strings.Builder
	copied := 0
	for at := 0; at < len(code); {
		n := measureName(code[at:])
		if n == 0 || isDigit(code[at]) || code[at] == '$' {
			at += max(n, 1)
			continue
		}
		word := toKey(code[at : at+n])
		if searchKeywords[word] {
			if start := at - searchMargin; start > copied {
				excerpt.WriteString(" _") // The rest of a word must not match.
				copied = start
			}
			end := min(at+searchMargin, len(code))
			excerpt.WriteString(code[copied:end])
			copied = end
		}
		at += n
		t.words[word] = true
		if strings.HasPrefix(strings.TrimLeft(code[at:], " \t\r\n"), "(") && !isCalled[word] {
			isCalled[word] = true
			t.calls = append(t.calls, word)
		}
	}
	t.excerpt = excerpt.String()
	return t
}

func (t *Text) add(kind Kind, name string) {
	t.effects = addEffects(t.effects, Effect{kind, toKey(name)})
}

func addEffects(effects []Effect, more ...Effect) []Effect {
	for _, e := range more {
		if !slices.Contains(effects, e) {
			effects = append(effects, e)
		}
	}
	return effects
}

// HasKind reports whether an effect has one of the kinds.
func HasKind(effects []Effect, kinds ...Kind) bool {
	return slices.ContainsFunc(effects, func(e Effect) bool {
		return slices.Contains(kinds, e.Kind)
	})
}

func (t *Text) findLocks(d Dialect) {
	if t.findAll(lockSearch) != nil || d == MySQL && t.findAll(procedureSearch) != nil {
		t.add(Locks, "")
	}
	for _, match := range t.findAll(advisorySearch) {
		if match[1] == "" {
			t.add(Advises, "session")
		} else {
			t.add(Advises, "")
		}
	}
}

func (t *Text) findWrites() {
	isUpsert := t.findAll(upsertSearch) != nil
	for _, match := range t.findAll(writeSearch) {
		if table := toKey(match[2]); !t.Writes(table) {
			t.tables = append(t.tables, table)
		}
		if match[1] == "" || isUpsert {
			t.add(Changes, match[2])
		}
	}
}

func (t *Text) findSessionState(d Dialect) {
	clauses := map[string]Kind{"drop": Drops, "delete": Empties}
	for _, match := range t.findAll(temporarySearch) {
		t.add(cmp.Or(clauses[toKey(match[2])], Keeps), match[1])
	}
	for _, match := range t.findAll(cursorSearch) {
		t.add(Cursor, match[1])
	}
	if t.findAll(constraintsSearch) != nil {
		t.add(Constraints, "")
	}
	if t.findAll(recallSearch) != nil {
		t.add(Recalls, "")
	}
	if d == PostgreSQL {
		return
	}
	t.findVariables()
	for _, match := range t.findAll(configureSearch) {
		if toKey(match[1]) != "autocommit" {
			t.add(Configures, "")
		}
	}
}

var (
	userVariable = regexp.MustCompile("(?:^|[^@\\w'`])@`?([\\w$.]+)")
	// mayAssign matches a text that may assign any of its user variables.
	mayAssign = compileSearch(`(?:^|;) ?(?:SET|CALL|GET)\b|:=|\bINTO ?@`)
)

// findVariables adds the user variables to the words, each with its "@".
func (t *Text) findVariables() {
	if !strings.Contains(t.Code, "@") {
		return
	}
	assigns := mayAssign.MatchString(t.Code)
	for _, match := range userVariable.FindAllStringSubmatch(t.Code, -1) {
		name := "@" + toKey(match[1])
		if assigns && !t.words[name] {
			t.Assigned = append(t.Assigned, name)
		}
		t.words[name] = true
	}
}
