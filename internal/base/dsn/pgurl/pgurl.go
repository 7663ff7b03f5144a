// Package pgurl writes the query of a PostgreSQL URL.
package pgurl

import (
	"net/url"
	"strings"
)

// EncodeQuery is q.Encode with %20 for a space: libpq and pgx read a + as itself.
func EncodeQuery(q url.Values) string { return strings.ReplaceAll(q.Encode(), "+", "%20") }
