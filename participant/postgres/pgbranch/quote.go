package pgbranch

import (
	"fmt"
	"slices"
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
	var pairs []string
	for n, p := range slices.Backward(s.parameters) {
		// Replace the highest number first, because $1 is a prefix of $10.
		pairs = append(pairs, fmt.Sprintf("$%d", n+1), quoteLiteral(p))
	}
	return strings.NewReplacer(pairs...).Replace(s.sql)
}

// quoteLiteral returns a string as an SQL literal whose meaning does not depend on the session's
// settings.
func quoteLiteral(s string) string {
	return "E'" + strings.NewReplacer("\x00", "", `\`, `\\`, `'`, `''`).Replace(s) + "'"
}

// QuoteIdentifier quotes an SQL identifier. It drops NUL bytes, which PostgreSQL does not allow.
func QuoteIdentifier(name string) string {
	return `"` + strings.ReplaceAll(strings.ReplaceAll(name, "\x00", ""), `"`, `""`) + `"`
}
