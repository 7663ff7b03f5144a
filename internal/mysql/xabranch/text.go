package xabranch

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

// CountEndsSQL returns the session's counters, as name and value, of statements that XA refuses. A
// refused statement counts even if a procedure's handler has hidden its error. The query also lets
// the branch notice a procedure's bulk insert.
const CountEndsSQL = branchsql.CountEnds

// maxPlainHead is the length after which the rest of a plain statement is not copied.
const maxPlainHead = 1024

var (
	skippedByMariaDB = regexp.MustCompile(branchsql.SkippedByMariaDB)
	skippedByMySQL   = regexp.MustCompile(branchsql.SkippedByMySQL)
	prefix           = compilePattern(branchsql.Prefix)
	conditional      = compilePattern(branchsql.Conditional)
	keptQuote        = regexp.MustCompile("^(?:`|\"\\w+\"$)")
	rules            = compileRules()
)

type rule struct {
	effect  branchsql.Effect
	pattern *regexp.Regexp
}

func compilePattern(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`(?is)^(?:` + pattern + `)`)
}

func compileRules() (rules []rule) {
	for _, r := range branchsql.Rules() {
		rules = append(rules, rule{r.Effect, compilePattern(r.Pattern)})
	}
	return rules
}

// MayEnd reports whether text may end an ordinary transaction. A stored function or a trigger
// cannot commit. An executable comment counts as SQL.
func MayEnd(text string) bool { return scanText(text).effect != branchsql.Plain }

// scannedText is a text after the steps that package branchsql describes.
type scannedText struct {
	statements []string
	effect     branchsql.Effect
	// buffer is reused for each statement.
	buffer []byte
}

// scanText ignores the comments that this server skips.
func (p Place) scanText(text string) scannedText {
	switch {
	case !strings.Contains(text, "/*"):
	case p.MariaDB():
		text = skippedByMariaDB.ReplaceAllLiteralString(text, "/* ")
	default:
		text = skippedByMySQL.ReplaceAllLiteralString(text, "/* ")
	}
	return scanText(text)
}

func scanText(text string) (s scannedText) {
	for limit := branchsql.XA; text != ""; {
		var statement string
		if statement, text = s.cutStatement(text); statement == "" {
			continue
		}
		s.statements = append(s.statements, statement)
		effect := findEffect(statement)
		s.effect = max(s.effect, min(effect, limit))
		if effect >= branchsql.Hides && conditional.MatchString(trimPrefix(statement)) {
			limit = branchsql.Calls
		}
	}
	return s
}

// cutStatement returns the first statement without comments and literals, and the rest of text.
func (s *scannedText) cutStatement(text string) (statement, rest string) {
	b := s.buffer[:0]
	isLong, isComplete := false, false
	for text != "" && text[0] != ';' {
		n, isComment := measureToken(text)
		token := text[:n]
		text = text[n:]
		if !isLong && len(b) > maxPlainHead {
			isLong, isComplete = true, findEffect(string(b)) == branchsql.Plain
			if size := len(b) + n + len(text); !isComplete && size > cap(b) {
				// slices.Grow would allocate twice under the race detector.
				b = append(make([]byte, 0, size), b...)
			}
		}
		switch {
		case isComplete, len(b) == 0 && (isComment || token[0] <= ' '):
		case isComment:
			b = append(b, ' ')
		case isQuote(token[0]) && (token[0] == '\'' || !keptQuote.MatchString(token)):
			b = append(bytes.TrimSuffix(b, []byte("''")), "''"...)
		default:
			b = append(b, token...)
		}
	}
	s.buffer = b
	return strings.TrimSpace(string(b)), strings.TrimPrefix(text, ";")
}

func trimPrefix(statement string) string {
	return statement[len(prefix.FindString(statement)):]
}

func findEffect(statement string) branchsql.Effect {
	statement = trimPrefix(statement)
	for _, r := range rules {
		if r.pattern.MatchString(statement) {
			return r.effect
		}
	}
	return branchsql.Hides
}

// measureToken returns the length of the word, literal, comment or symbol that starts s. The marks
// around an executable comment count as comments.
func measureToken(s string) (n int, isComment bool) {
	n = 1
	switch c := s[0]; {
	case isWordByte(c):
		for n < len(s) && (isWordByte(s[n]) || '0' <= s[n] && s[n] <= '9') {
			n++
		}
	case isQuote(c):
		for ; n < len(s) && s[n] != c; n++ {
			if s[n] == '\\' && c != '`' {
				n++
			}
		}
		n++
	case strings.HasPrefix(s, "@@"):
		n = 2
	case strings.HasPrefix(s, "/*!"), strings.HasPrefix(s, "/*M!"):
		_, after, _ := strings.Cut(s, "!")
		return len(s) - len(strings.TrimLeft(after, "0123456789")), true
	case strings.HasPrefix(s, "*/") && !strings.HasPrefix(s, "*/*"):
		return 2, true
	case strings.HasPrefix(s, "/*"):
		_, after, _ := strings.Cut(s[2:], "*/")
		return len(s) - len(after), true
	case c == '#', strings.HasPrefix(s, "--") && len(s) > 2 && s[2] <= ' ':
		_, after, _ := strings.Cut(s, "\n")
		return len(s) - len(after), true
	}
	return min(n, len(s)), false
}

func isQuote(c byte) bool { return c == '\'' || c == '"' || c == '`' }

func isWordByte(c byte) bool {
	return 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z' || c == '_' || c == '$' || c >= 0x80
}
