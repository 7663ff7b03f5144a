package xabranch

import (
	"iter"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/participant/mysql/internal/branchsql"
)

// FindCommit returns the first word of a statement in text that may commit implicitly, or "". It
// cannot see into a stored procedure.
func FindCommit(text string) string {
	for words := range splitStatements(text) {
		isSafe := isPlain(words)
		switch words[0] {
		case "CALL", "USE":
			isSafe = true
		case "CREATE", "DROP":
			i := slices.Index(words, "TABLE")
			isSafe = i > 0 && words[i-1] == "TEMPORARY"
		case "SET":
			isSafe = isSafeSet(words)
		}
		if !isSafe {
			return words[0]
		}
	}
	return ""
}

func isSafeSet(words []string) bool {
	if len(words) > 2 && words[1] == "STATEMENT" { // SET STATEMENT variable = value FOR statement
		return isPlain(words[slices.Index(words[:len(words)-1], "FOR")+1:])
	}
	return len(words) > 1 && words[1] != "PASSWORD" && words[1] != "DEFAULT" &&
		!slices.Contains(words, "AUTOCOMMIT")
}

// MayChangeSession reports whether text may leave a variable, a user lock or a temporary table in
// its session. It cannot see into a stored function or a trigger.
func MayChangeSession(text string) bool {
	for words := range splitStatements(text) {
		if !isPlain(words) || slices.Contains(words, "GET_LOCK") || slices.Contains(words, "@") {
			return true
		}
	}
	return false
}

var plainWords = strings.Split(branchsql.PlainWords, "|")

func isPlain(words []string) bool {
	return slices.Contains(plainWords, words[0]) ||
		words[0] == "ROLLBACK" && slices.Contains(words, "TO")
}

// splitStatements yields the words of each statement in upper case, without literals and comments.
// The "@" of a user variable is a word. An executable comment counts as SQL.
func splitStatements(text string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		var words []string
		for rest := strings.ToUpper(text); rest != ""; {
			token := rest[:measureToken(rest)]
			rest = rest[len(token):]
			if token == "@" || isWordByte(token[0]) {
				words = append(words, token)
			}
			if len(words) > 0 && (token == ";" || rest == "") {
				if !yield(words) {
					return
				}
				words = nil
			}
		}
	}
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

func isWordByte(c byte) bool { return 'A' <= c && c <= 'Z' || c == '_' || c == '$' || c >= 0x80 }
