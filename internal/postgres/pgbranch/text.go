package pgbranch

import (
	"strings"
	"unicode"
)

// Controls returns the first keyword of sql if the statement begins or ends a transaction, and ""
// otherwise. It catches mistakes, but is not a security check, and inspects only the first
// statement. The session's transaction status reveals a later statement that ends the transaction.
// COMMIT AND CHAIN is the exception, and shows only in its command tag.
func Controls(sql string) string {
	first, rest := FirstWord(sql)
	second, rest := FirstWord(rest)
	switch first {
	case "BEGIN", "START", "COMMIT", "END", "ABORT":
		return first
	case "PREPARE":
		if second == "TRANSACTION" {
			return first
		}
	case "ROLLBACK":
		if second == "WORK" || second == "TRANSACTION" {
			second, _ = FirstWord(rest)
		}
		if second != "TO" {
			return first
		}
	}
	return ""
}

// FirstWord returns the first word of sql in upper case, skipping white space, comments and empty
// statements.
func FirstWord(sql string) (word, rest string) {
	for {
		sql = strings.TrimLeftFunc(sql, func(r rune) bool { return unicode.IsSpace(r) || r == ';' })
		switch {
		case strings.HasPrefix(sql, "--"):
			sql = skipLineComment(sql)
		case strings.HasPrefix(sql, "/*"):
			sql = skipBlockComment(sql)
		default:
			end := strings.IndexFunc(sql, func(r rune) bool {
				return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r)
			})
			if end < 0 {
				end = len(sql)
			}
			return strings.ToUpper(sql[:end]), sql[end:]
		}
	}
}

// skipLineComment skips to the end of the line. PostgreSQL ends a line at either CR or LF.
func skipLineComment(sql string) string {
	end := strings.IndexAny(sql, "\r\n")
	if end < 0 {
		return ""
	}
	return sql[end:]
}

// skipBlockComment skips a block comment, including nested comments.
func skipBlockComment(sql string) string {
	depth := 0
	for i := 0; i+1 < len(sql); i++ {
		switch sql[i : i+2] {
		case "/*":
			depth++
			i++
		case "*/":
			depth--
			i++
			if depth == 0 {
				return sql[i+1:]
			}
		}
	}
	return ""
}

// Several reports whether sql may contain more than one statement. If so, a single command tag does
// not describe all its effects.
func Several(sql string) bool {
	return strings.Contains(strings.TrimRight(sql, "; \t\r\n"), ";")
}
