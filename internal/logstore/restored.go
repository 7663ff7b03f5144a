package logstore

import (
	"path/filepath"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/dsn"
)

const restoredPrefix = "restored-"

// FormatRestoredPlace returns a place for the log that replaces the log at old after a restore.
// The place is on the same disk, database or cluster, and has no secrets. The suffix makes its name
// unique. No server is called.
func FormatRestoredPlace(old, suffix string, getenv func(string) string) (string, error) {
	name := restoredPrefix + suffix
	switch {
	case InPostgres(old):
		text, err := dsn.Source{Getenv: getenv}.Lookup(old)
		if err != nil {
			return "", err
		}
		u, err := dsn.ParseLogURL(text)
		return u.PrintableLog(name), err
	case InEtcd(old):
		p, err := parseEtcd(old)
		first, _, _ := strings.Cut(p.prefix, "-"+restoredPrefix)
		return p.formatSibling(first + "-" + name), err
	case strings.HasPrefix(filepath.Base(old), restoredPrefix):
		return filepath.Join(filepath.Dir(old), name), nil
	}
	// The old directory is often a mount point, or the only directory that the service may write.
	return filepath.Join(old, name), nil
}
