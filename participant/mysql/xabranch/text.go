package xabranch

import (
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/participant/mysql/internal/branchsql"
)

// CountEndsSQL returns the session's counters, as name and value, of statements that XA refuses. A
// refused statement counts even if a procedure's handler has hidden its error.
const CountEndsSQL = branchsql.CountEnds

var plainWords = strings.Split(branchsql.PlainWords, "|")

// Classify reports whether text may end an ordinary transaction, and whether it may leave a
// variable, a user lock or a temporary table in its session. It cannot see into a stored function
// or a trigger, neither of which can commit. An executable comment counts as SQL.
func Classify(text string) (mayEnd, mayChangeSession bool) {
	isFirstWord, isRollback := true, false
	for text != "" {
		token := text[:measureToken(text)]
		text = text[len(token):]
		is := func(word string) bool { return strings.EqualFold(token, word) }
		switch {
		case token == ";" && isRollback:
			return true, true
		case token == ";":
			isFirstWord = true
		case token == "@", is("GET_LOCK"):
			mayChangeSession = true
		case !isWordByte(token[0]):
		case isFirstWord:
			isFirstWord, isRollback = false, is("ROLLBACK")
			if !isRollback && !slices.ContainsFunc(plainWords, is) {
				return true, true
			}
		case is("TO"):
			isRollback = false
		}
	}
	return isRollback, mayChangeSession || isRollback
}

// measureToken returns the length of the word, literal, comment or symbol that starts s.
func measureToken(s string) int {
	n := 1
	switch c := s[0]; {
	case isWordByte(c):
		for n < len(s) && (isWordByte(s[n]) || '0' <= s[n] && s[n] <= '9') {
			n++
		}
	case c == '\'', c == '"', c == '`':
		for ; n < len(s) && s[n] != c; n++ {
			if s[n] == '\\' && c != '`' {
				n++
			}
		}
		n++
	case strings.HasPrefix(s, "@@"):
		n = 2
	case strings.HasPrefix(s, "/*!"), strings.HasPrefix(s, "/*M!"):
		n = 3
	case strings.HasPrefix(s, "/*"):
		_, after, _ := strings.Cut(s[2:], "*/")
		n = len(s) - len(after)
	case c == '#', strings.HasPrefix(s, "--") && len(s) > 2 && s[2] <= ' ':
		_, after, _ := strings.Cut(s, "\n")
		n = len(s) - len(after)
	}
	return min(n, len(s))
}

func isWordByte(c byte) bool {
	return 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z' || c == '_' || c == '$' || c >= 0x80
}

// splitStatements returns the words of each statement in upper case. "@" and "=" count as words.
func splitStatements(text string) [][]string {
	all := [][]string{nil}
	for text != "" {
		token := text[:measureToken(text)]
		text = text[len(token):]
		if token == ";" {
			all = append(all, nil)
		} else if token == "@" || token == "=" || isWordByte(token[0]) {
			all[len(all)-1] = append(all[len(all)-1], strings.ToUpper(token))
		}
	}
	return all
}

// effect is what a statement does to an ordinary transaction.
type effect uint8

const (
	effectNone effect = iota
	effectEnds
	effectUnknown
)

func findEffect(words []string) effect {
	if len(words) == 0 || slices.Contains(plainWords, words[0]) {
		return effectNone
	}
	follows := func(next ...string) bool {
		return len(words) > len(next) && slices.Equal(words[1:1+len(next)], next)
	}
	isHarmless := false
	switch words[0] {
	case "USE", "GET", "PREPARE", "DEALLOCATE", "LOAD":
		isHarmless = !follows("INDEX")
	case "ROLLBACK":
		isHarmless = slices.Contains(words, "TO")
	case "CREATE", "DROP":
		isHarmless = follows("TEMPORARY") || follows("OR", "REPLACE", "TEMPORARY") ||
			follows("PREPARE")
	case "SET":
		if i := slices.Index(words, "FOR"); follows("STATEMENT") && i > 0 {
			return findEffect(words[i+1:])
		}
		isHarmless = !setsAutocommit(words) && !follows("PASSWORD") && !follows("DEFAULT", "ROLE")
	case "BEGIN", "ANALYZE": // MariaDB also has BEGIN NOT ATOMIC and ANALYZE SELECT.
		if len(words) > 1 && !follows("WORK") && !follows("TABLE") {
			return effectUnknown
		}
	case "COMMIT", "START", "XA", "ALTER", "RENAME", "TRUNCATE", "LOCK", "GRANT", "REVOKE", "FLUSH",
		"CHECK", "OPTIMIZE", "REPAIR", "RESET", "INSTALL", "UNINSTALL", "CACHE", "STOP", "CHANGE",
		"BACKUP":
	default:
		return effectUnknown
	}
	if isHarmless {
		return effectNone
	}
	return effectEnds
}

func setsAutocommit(words []string) bool {
	for i := 1; i+1 < len(words); i++ {
		if words[i] == "AUTOCOMMIT" && words[i-1] != "@" && words[i+1] == "=" {
			return true
		}
	}
	return false
}
