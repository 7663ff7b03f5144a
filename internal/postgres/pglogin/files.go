package pglogin

import (
	"cmp"
	"net/url"
	"os"
	"regexp"

	"github.com/gavel-tx/gavel/internal/base/userfile"
)

// tlsFileParam matches a parameter that names a file, in a URL or in libpq's keyword form.
var tlsFileParam = regexp.MustCompile(
	`(?:^|[?&\s])ssl(?:rootcert|cert|key)\s*=\s*(?:'([^']*)'|([^&\s]*))`)

// checkFileSizes refuses the DSN if a certificate or key is above the limit. pgx reads these files
// whole while it parses the DSN, and does not return their paths.
func checkFileSizes(dsn string) error {
	paths := []string{os.Getenv("PGSSLROOTCERT"), os.Getenv("PGSSLCERT"), os.Getenv("PGSSLKEY")}
	for _, match := range tlsFileParam.FindAllStringSubmatch(dsn, -1) {
		path := cmp.Or(match[1], match[2])
		if decoded, err := url.PathUnescape(path); err == nil {
			path = decoded
		}
		paths = append(paths, path)
	}
	for _, path := range paths {
		if err := userfile.CheckSize(path, userfile.MaxCredentials); err != nil {
			return &DSNError{Reason: err.Error(), cause: err}
		}
	}
	return nil
}
