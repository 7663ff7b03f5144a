package pglocal

import "strings"

// Dialect is the kind of server whose SQL is scanned. Only effects are found for MySQL.
type Dialect uint8

// The dialects.
const (
	PostgreSQL Dialect = iota
	MySQL
)

// maxNameBytes is more than any server allows for a name, with its quotes.
const maxNameBytes = 512

// extractCode returns a text with one space for each run of white space and comments. The content
// of each literal is replaced with the result of convert.
func extractCode(text string, d Dialect, convert func(content string) string) string {
	var code strings.Builder
	code.Grow(min(len(text), maxTextBytes))
	for hasSpace := false; text != ""; {
		rest, isSpace := cutComment(text, d)
		if text[0] <= ' ' {
			rest, isSpace = text[1:], true
		}
		if isSpace {
			if !hasSpace {
				code.WriteByte(' ')
			}
		} else if content, after, ok := cutLiteral(text, d); ok {
			code.WriteByte('\'')
			code.WriteString(convert(content))
			code.WriteByte('\'')
			rest = after
		} else {
			n := max(measureName(text), 1)
			code.WriteString(text[:min(n-1, maxNameBytes)])
			code.WriteByte(text[n-1])
			rest = text[n:]
		}
		text, hasSpace = rest, isSpace
	}
	return code.String()
}

func dropContent(string) string { return "" }

// keepName keeps the content of a literal that may be a name.
func keepName(content string) string {
	if len(content) > maxNameBytes {
		return ""
	}
	return content
}

// cutComment skips a comment at the start of a text.
func cutComment(text string, d Dialect) (rest string, ok bool) {
	switch {
	case d == MySQL && (strings.HasPrefix(text, "/*!") || strings.HasPrefix(text, "/*M!")):
		return strings.TrimLeft(text[3:], "!0123456789"), true // The server runs the content.
	case strings.HasPrefix(text, "/*"):
		return skipBlockComment(text, d), true
	case d == MySQL && text[0] == '#',
		strings.HasPrefix(text, "--") && (d == PostgreSQL || len(text) == 2 || text[2] <= ' '):
		if end := strings.IndexAny(text, "\r\n"); end >= 0 {
			return text[end:], true
		}
		return "", true
	}
	return text, false
}

func skipBlockComment(text string, d Dialect) string {
	depth := 1
	for i := 2; i+1 < len(text); i++ {
		switch pair := text[i : i+2]; {
		case pair == "/*" && d == PostgreSQL:
			depth++
			i++
		case pair == "*/":
			i++
			if depth--; depth == 0 {
				return text[i+1:]
			}
		}
	}
	return ""
}

// cutLiteral skips a literal at the start of a text.
func cutLiteral(text string, d Dialect) (content, rest string, ok bool) {
	switch first := text[0]; {
	case first == '\'' || first == '"' && d == MySQL:
		content, rest = cutQuoted(text, d == MySQL)
		return content, rest, true
	case d == MySQL:
	case (first == 'E' || first == 'e') && strings.HasPrefix(text[1:], "'"):
		content, rest = cutQuoted(text[1:], true)
		return content, rest, true
	case first == '$':
		end := 1
		for end < len(text) && text[end] != '$' && isNameByte(text[end]) {
			end++
		}
		if end < len(text) && text[end] == '$' && !isDigit(text[1]) {
			content, rest, _ = strings.Cut(text[end+1:], text[:end+1])
			return content, rest, true
		}
	}
	return "", text, false
}

// cutQuoted skips to the closing counterpart of the text's first byte.
func cutQuoted(text string, hasEscapes bool) (content, rest string) {
	for i := 1; i < len(text); i++ {
		switch {
		case text[i] == '\\' && hasEscapes,
			text[i] == text[0] && strings.HasPrefix(text[i+1:], text[:1]):
			i++
		case text[i] == text[0]:
			return text[1:i], text[i+1:]
		}
	}
	return text[1:], ""
}

// measureName returns the length of the word or quoted name at the start of a text, or 0.
func measureName(text string) (n int) {
	if text[0] == '"' || text[0] == '`' {
		_, rest := cutQuoted(text, false)
		return len(text) - len(rest)
	}
	for n < len(text) && isNameByte(text[n]) {
		n++
	}
	return n
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isNameByte(c byte) bool {
	return c >= 0x80 || c == '_' || c == '$' || isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'z'
}

// toKey converts a name as it is written to the form in which names are compared.
func toKey(name string) string { return strings.ToLower(strings.Trim(name, "\"`")) }
