package dsn

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"

	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// FollowFile returns d with credentials that follow changes of the file that ref names. text is the
// address that the file holds now. For other references d stays unchanged.
func (s Source) FollowFile(d Database, ref, text string, parse Parser) Database {
	if !IsFile(ref) {
		return d
	}
	file := &urlFile{src: s, ref: ref, text: text, parse: parse}
	d.reload = new(func() (Database, error) { return parse(file.load()) })
	return d
}

// urlFile is a file with a URL that can change. It may be used concurrently.
type urlFile struct {
	src   Source
	ref   string
	parse Parser

	mu sync.Mutex
	// text is the last URL that was fit.
	text string
	// lastFault is what was written to the server log about the file.
	lastFault string
}

// IsFile reports whether ref names a file that can be read again. A pipe cannot.
func IsFile(ref string) bool {
	kind, path, _ := strings.Cut(ref, ":")
	path, err := usertext.ExpandPath(path)
	if err != nil || !strings.EqualFold(kind, "file") {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// load opens the file by its path, and so follows a symbolic link that was replaced. While the file
// is missing, half written or otherwise unfit, load returns the last URL, and logs the cause once.
func (f *urlFile) load() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	text, err := f.src.Lookup(f.ref)
	if err == nil && text != f.text {
		_, err = f.parse(text)
		err = cmp.Or(err, checkReplacement(f.text, text))
	}
	if err == nil {
		f.text, f.lastFault = text, ""
	} else if err.Error() != f.lastFault {
		f.lastFault = err.Error()
		cmp.Or(f.src.Logger, slog.Default()).Warn("cannot use the file of a URL; the last URL "+
			"stays in use", "file", f.ref, "err", err)
	}
	return f.text
}

var (
	errNeedsRestart = errors.New("the scheme or a parameter that begins with gavel_ has changed, " +
		"which takes a restart")
	errCutOff = errors.New("a part of the URL is missing or cut off, as in a file that is being " +
		"written; if that is intended, restart")
)

// checkReplacement returns an error if the URL next must not replace last in a running process.
//
// The beginning of a URL is often a URL too. It would send the password to a host with a shorter
// name, or without the sslmode that follows. A password that is cut off only fails one login.
func checkReplacement(last, next string) error {
	was, is := splitURL(last), splitURL(next)
	for name, old := range was {
		value, isThere := is[name]
		if !isThere || name != "password" && name != "user" && value != old &&
			strings.HasPrefix(old, value) {
			return errCutOff
		}
	}
	for name, value := range is {
		if (name == schemePart || strings.HasPrefix(name, "gavel_")) && value != was[name] {
			return errNeedsRestart
		}
	}
	return nil
}

const schemePart = "&scheme"

// splitURL returns the parameters of a URL, and its other parts under names that no parameter has.
// It validates nothing, because the URL of a webhook can have any path and query.
func splitURL(text string) map[string]string {
	u, login, query := cutURL(text)
	parts := map[string]string{schemePart: strings.Replace(u.Scheme, "postgresql", "postgres", 1),
		"&hosts": u.Hosts, "&path": u.Path}
	if login != "" {
		parts["&login"] = ""
	}
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		key, value, _ := strings.Cut(pair, "=")
		parts[unescape(strings.TrimSpace(key))] = unescape(value)
	}
	return parts
}
