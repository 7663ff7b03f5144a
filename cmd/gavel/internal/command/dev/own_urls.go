package dev

import (
	"regexp"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/dsn"
)

var (
	// libraryScheme matches the schemes of JDBC and SQLAlchemy too.
	libraryScheme = regexp.MustCompile(`^(?:jdbc:)?(postgres(?:ql)?|mysql|mariadb)(?:\+\w+)?://`)
	// libraryParam matches parameters of Prisma and pgjdbc that the server would reject. None of
	// them affects the route or the security of a connection.
	libraryParam = regexp.MustCompile(
		`^(schema|connection_limit|pool_timeout|loggerLevel|currentSchema)=`)
)

// convertLibraryURLs accepts the URL that an application already has in its settings. All other
// values stay unchanged, so init reports their errors.
func convertLibraryURLs(src dsn.Source, refs map[string]string) map[string]string {
	converted := map[string]string{}
	for name, ref := range refs {
		converted[name] = ref
		text, err := src.Lookup(ref)
		if err != nil || !libraryScheme.MatchString(text) {
			continue
		}
		address, query, _ := strings.Cut(libraryScheme.ReplaceAllString(text, "$1://"), "?")
		params := slices.DeleteFunc(strings.Split(query, "&"), libraryParam.MatchString)
		if query = strings.Join(params, "&"); query != "" {
			address += "?" + query
		}
		converted[name] = address
	}
	return converted
}
