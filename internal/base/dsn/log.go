package dsn

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// logParam selects one of several logs in a database.
const logParam = "gavel_log"

// logNamePattern matches the name of a log, or of the old log that an adoption or a move has left.
var logNamePattern = regexp.MustCompile(
	`^[A-Za-z0-9_-]{1,63}(/(adopted|moved)-[0-9a-f-]{15,25})?$`)

// ParseLogURL splits and checks the URL of a log in PostgreSQL. It reads no file.
func ParseLogURL(text string) (URL, error) {
	u, err := parsePostgresURL(text)
	switch q := u.Query(); {
	case err != nil:
		return u, err
	case strings.Contains(u.Path, "@"):
		return u, logErrorf("special characters of a password must be percent-encoded")
	case q.Has(logParam) && !logNamePattern.MatchString(q.Get(logParam)):
		return u, logErrorf("%s must be 1 to 63 characters of [A-Za-z0-9_-]", logParam)
	// The driver's defaults depend on the machine, and all coordinators must find the same log.
	case u.Hosts == "" && !q.Has("host") || u.Path == "" && !q.Has("dbname"):
		return u, logErrorf("the URL of a log must name a host and a database")
	}
	return u, u.CheckUnique()
}

// LogParser returns the [Parser] for a log in PostgreSQL. The address of a log is printed, so its
// parameters password and sslpassword may be references.
func (s Source) LogParser() Parser {
	var secrets sync.Map // A pipe cannot be read twice.
	var parse Parser
	parse = func(text string) (Database, error) {
		u, err := ParseLogURL(text)
		if err != nil {
			return Database{}, err
		}
		q := u.Query()
		for _, p := range slices.DeleteFunc(u.Params, func(p Param) bool { return !p.isSecret() }) {
			secret, isKnown := secrets.Load(p.Value)
			if !isKnown || IsFile(p.Value) {
				if secret, err = s.LookupPassword(p.Value); err != nil {
					return Database{}, err
				}
				secrets.Store(p.Value, secret)
			}
			q.Set(p.Key, secret.(string))
		}
		name := q.Get(logParam)
		q.Del(logParam)
		d, err := ParsePostgres(u.Encode(q))
		d.LogName, d.reload = name, new(func() (Database, error) { return parse(text) })
		return d, err
	}
	return parse
}

// CheckPrintable returns an error if the URL of a log may contain a secret.
func (u URL) CheckPrintable() (err error) {
	if u.Password != "" {
		return logErrorf("a password must not stand before the @; add " +
			"?password=env:VARIABLE, or put the whole URL into a variable and give env:VARIABLE")
	}
	for _, p := range u.Params {
		err = cmp.Or(err, p.checkPrintable())
	}
	return err
}

func (p Param) isSecret() bool { return p.Key == "password" || p.Key == "sslpassword" }

func (p Param) checkPrintable() error {
	switch {
	case p.Key == PasswordCommandParam:
		return logErrorf("the URL of a log with %s must be given as env:VARIABLE or file:PATH",
			p.Key)
	case p.isSecret() && !IsReference(p.Value):
		return logErrorf("%s must be env:VARIABLE or file:PATH", p.Key)
	case !p.isSecret() && !isPlainKeyword(p.Key): // A misspelt parameter may hold the password.
		return logErrorf("%.20q is not known after the ?; there are %s, password, and "+
			"libpq's parameters for the connection, such as sslmode", p.Key, logParam)
	}
	return nil
}

// PrintableLog returns the URL of the log with this name in the same database, without the parts
// that [URL.CheckPrintable] refuses. An empty name is the default log.
func (u URL) PrintableLog(name string) string {
	u.Scheme, u.Password = "postgres", ""
	u.Params = slices.DeleteFunc(slices.Clone(u.Params), func(p Param) bool {
		return p.Key == logParam || p.checkPrintable() != nil
	})
	if name != "" {
		u.Params = append(u.Params, Param{written: logParam + "=" + name})
	}
	return u.AsWritten()
}

func logErrorf(format string, args ...any) error {
	return usertext.Errorf("For example: postgres://gavel@db1,db2/gavel?password=env:LOG_PASSWORD",
		format, args...)
}
