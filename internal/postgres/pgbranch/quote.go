package pgbranch

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// nameLiteral returns a prepared name as an SQL literal, because PREPARE TRANSACTION takes no bind
// parameter. Valid names need no escaping. nameLiteral asserts this just before the name is sent.
func nameLiteral(name txn.Name) string {
	text := name.String()
	if bad := strings.Trim(text, "0123456789abcdefghijklmnopqrstuvwxyz."); bad != "" ||
		len(text) > txn.MaxNameLen {
		panic(fmt.Sprintf("pgbranch: %q is not a prepared name", text))
	}
	return "'" + text + "'"
}

// inlineSQL returns the statement with its parameters inlined, for a Query message.
func (s statement) inlineSQL() string {
	pieces := strings.Split(s.sql, "$")
	for i, piece := range pieces[1:] {
		rest := strings.TrimLeft(piece, "0123456789")
		n, err := strconv.Atoi(piece[:len(piece)-len(rest)])
		if err != nil || n < 1 || n > len(s.parameters) {
			pieces[i+1] = "$" + piece
		} else {
			pieces[i+1] = quoteLiteral(s.parameters[n-1]) + rest
		}
	}
	return strings.Join(pieces, "")
}

var literalEscaper = strings.NewReplacer("\x00", "", `\`, `\\`, `'`, `''`)

// quoteLiteral returns a string as an SQL literal whose meaning does not depend on the session's
// settings.
func quoteLiteral(s string) string {
	return "E'" + literalEscaper.Replace(s) + "'"
}

// QuoteIdentifier quotes an SQL identifier. It drops NUL bytes, which PostgreSQL does not allow.
func QuoteIdentifier(name string) string {
	return `"` + strings.ReplaceAll(strings.ReplaceAll(name, "\x00", ""), `"`, `""`) + `"`
}
