package pgopening

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// separator replaces the semicolon, which pgbranch.FirstWord would skip. SQL cannot contain it.
const separator = "\x00"

// SplitStatements yields the tokens of each statement, as they were written. A token that follows
// white space or a comment starts with one space. The text must follow standard_conforming_strings.
func SplitStatements(text string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		var tokens []string
		for text = strings.ReplaceAll(text, ";", separator); text != "" || tokens != nil; {
			word, rest := cutToken(text)
			if word != "" {
				tokens = append(tokens, spellToken(text[:len(text)-len(rest)]))
			} else if tokens != nil {
				if !yield(tokens) {
					return
				}
				tokens = nil
			}
			text = rest
		}
	}
}

// spellToken replaces the white space and the comments before a token by one space.
func spellToken(source string) string {
	_, rest := pgbranch.FirstWord(source)
	gap := strings.TrimRightFunc(source[:len(source)-len(rest)], func(r rune) bool {
		return r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r)
	})
	token := strings.ReplaceAll(source[len(gap):], separator, ";")
	if gap == "" {
		return token
	}
	return " " + token
}

// cutToken returns a word in capitals, the first byte of any other token, or "" at the end of a
// statement.
func cutToken(text string) (word, rest string) {
	word, rest = pgbranch.FirstWord(text)
	switch {
	case word == "E" && strings.HasPrefix(rest, "'"):
		return "'", skipEscapeString(rest)
	case word != "":
		return word, strings.TrimLeft(rest, "$") // Within a name, it quotes nothing.
	case rest == "" || rest[:1] == separator:
		return "", strings.TrimPrefix(rest, separator)
	case rest[0] >= utf8.RuneSelf: // PostgreSQL takes any such byte for a letter.
		return rest[:1], strings.TrimLeft(rest[1:], "$")
	}
	return rest[:1], skipToken(rest)
}

// skipToken skips a quoted text, or else one byte.
func skipToken(text string) string {
	quote := text[:1]
	if quote == "$" && !strings.ContainsAny(text[:min(2, len(text))], "0123456789") {
		quote = text[:strings.Index(text[1:], "$")+2]
	} else if quote != "'" && quote != `"` {
		return text[1:]
	}
	_, rest, _ := strings.Cut(text[len(quote):], quote)
	return rest
}

func skipEscapeString(text string) string {
	for i := 1; i < len(text); i++ {
		if text[i] == '\\' || strings.HasPrefix(text[i:], "''") {
			i++
		} else if text[i] == '\'' {
			return text[i+1:]
		}
	}
	return ""
}
