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
