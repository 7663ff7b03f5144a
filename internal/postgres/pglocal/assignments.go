package pglocal

import (
	"cmp"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// Assignment is a part of a text that changes a setting.
type Assignment struct {
	scope scope
	// name is allNames, or "" if SQL computes the name.
	name string
}

type scope string

const (
	local    scope = "local"
	session  scope = "session"
	rollback scope = "rollback"

	// allNames is the name of RESET ALL and ROLLBACK TO.
	allNames = "*"
	userName = "session_authorization"
	roleName = "role"
	// maxArgumentTokens keeps the time for nested calls linear.
	maxArgumentTokens = 1024
)

var (
	setStatement   = compileAtStart(setPattern)
	rollbackTo     = compileAtStart(rollbackToPattern)
	simpleArgument = compileAtStart(argumentPattern)
	falseValue     = compileAtStart(falsePattern)
	ignoredSetting = compileAtStart(ignoredSettingPattern)

	// keywords has the names that SET spells differently.
	keywords = map[string]string{"all": allNames, "authorization": userName,
		"names": "client_encoding", "schema": "search_path"}
)

func compileAtStart(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)^(?:` + pattern + `)`)
}

// MaySet reports whether a text may have assignments. It runs for each statement of a Tx, so it
// uses no regular expression.
func MaySet(text string) bool {
	first, _ := pgbranch.FirstWord(text)
	return startsAssignment(first) || pgbranch.Several(text) || hasCompound(text, "set", "config")
}

// hasCompound reports whether a text has two words with an underscore between them, in any case.
func hasCompound(text, first, second string) bool {
	for before, after, found := strings.Cut(text, "_"); found; {
		if strings.EqualFold(before[max(len(before)-len(first), 0):], first) &&
			strings.EqualFold(after[:min(len(after), len(second))], second) {
			return true
		}
		before, after, found = strings.Cut(after, "_")
	}
	return false
}

func startsAssignment(word string) bool {
	return word == "SET" || word == "RESET" || word == "ROLLBACK"
}

// FindAssignments returns the assignments of a text in their order. The server cannot list them,
// because pg_settings omits custom settings and the role.
func FindAssignments(text string, parameters []any) (found []Assignment) {
	for tokens := range pgopening.SplitStatements(text) {
		for _, a := range scanStatement(tokens, parameters) {
			if !ignoredSetting.MatchString(a.name) {
				found = append(found, a)
			}
			if a.name == userName { // The server resets the role with the session's user.
				found = append(found, Assignment{a.scope, roleName})
			}
		}
	}
	return found
}

func scanStatement(tokens []string, parameters []any) []Assignment {
	if first, _ := pgbranch.FirstWord(tokens[0]); !startsAssignment(first) {
		return scanCalls(tokens, parameters)
	}
	statement := strings.TrimSpace(strings.Join(tokens, ""))
	if rollbackTo.MatchString(statement) {
		return []Assignment{{rollback, allNames}}
	}
	match := setStatement.FindStringSubmatch(statement)
	if match == nil {
		return nil
	}
	name := foldCase(strings.NewReplacer(" ", "", `"`, "").Replace(match[2]))
	a := Assignment{session, cmp.Or(keywords[name], name)}
	if match[1] != "" {
		a.scope = local
	}
	return []Assignment{a}
}

// scanCalls returns the assignments of the calls of set_config.
func scanCalls(tokens []string, parameters []any) (found []Assignment) {
	// An open call has the positions of its parenthesis and its commas. Other brackets have nil.
	var open [][]int
	for i, token := range tokens {
		switch mark, top := strings.TrimSpace(token), len(open)-1; {
		case mark == "(" && i > 0 && foldCase(strings.Trim(tokens[i-1], ` "`)) == "set_config":
			open = append(open, []int{i})
		case mark == "(" || mark == "[":
			open = append(open, nil)
		case top < 0:
		case mark == "," && open[top] != nil:
			open[top] = append(open[top], i)
		case mark == ")" || mark == "]":
			if at := open[top]; len(at) == 3 {
				name := evaluateArgument(tokens[at[0]+1:at[1]], parameters)
				// An unknown is_local counts as true, so the value reaches no other transaction.
				a := Assignment{local, foldCase(name)}
				if falseValue.MatchString(evaluateArgument(tokens[at[2]+1:i], parameters)) {
					a.scope = session
				}
				found = append(found, a)
			}
			open = open[:top]
		}
	}
	return found
}

// evaluateArgument returns the text of a constant or a parameter, and "" for any other expression.
func evaluateArgument(tokens []string, parameters []any) string {
	if len(tokens) > maxArgumentTokens {
		return ""
	}
	match := simpleArgument.FindStringSubmatch(strings.Join(tokens, ""))
	if match == nil {
		return ""
	}
	number, err := strconv.Atoi(match[3])
	if err != nil || number < 1 || number > len(parameters) {
		return match[1] + match[2]
	}
	value, err := driver.DefaultParameterConverter.ConvertValue(parameters[number-1])
	if err != nil {
		return "" // Only the driver can encode this type.
	}
	switch value := value.(type) {
	case nil:
		return "NULL"
	case []byte:
		return string(value)
	}
	return fmt.Sprint(value)
}

// listSources returns the texts that may quote the name of a setting.
func listSources(text string, parameters []any) []string {
	sources := []string{text}
	for _, parameter := range parameters {
		if value, err := driver.DefaultParameterConverter.ConvertValue(parameter); err == nil {
			parameter = value
		}
		switch value := parameter.(type) {
		case string:
			sources = append(sources, value)
		case []byte:
			sources = append(sources, string(value))
		default: // pgx sends slices, maps and structs as arrays or JSON.
			if encoded, err := json.Marshal(value); err == nil {
				sources = append(sources, string(encoded))
			}
		}
	}
	return sources
}

// foldCase changes only ASCII letters, as the server does in names.
func foldCase(name string) string {
	folded := []byte(name)
	for i, c := range folded {
		if 'A' <= c && c <= 'Z' {
			folded[i] = c - 'A' + 'a'
		}
	}
	return string(folded)
}
