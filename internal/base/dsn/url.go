// Package dsn reads the addresses of databases and logs, for the binary and for the libraries.
//
//	postgres://USER@H1,H2:5433/DB  a URL; a host can be a percent-encoded socket directory
//	  ?gavel_owner_role=ROLE       the role that owns prepared branches
//	  ?gavel_read_only=true        transactions only read, so the server may be a hot standby
//	  ?gavel_max_connections=N     the connections of a process to all databases of the server
//	  ?gavel_password_file=PATH    the source of the password; or gavel_password_command=COMMAND
//	host=… dbname=…                the same in libpq's keyword form
//	env:NAME, ${NAME}, file:PATH   a reference to an address
//
// An address can contain a password, so errors never repeat it. An address can name a command, so
// it must come from the operator, and never from a request or a stored log.
package dsn

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/gavel-tx/gavel/internal/base/dsn/pgurl"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

var (
	schemePattern = regexp.MustCompile(`^[A-Za-z]+$`)
	hostPattern   = regexp.MustCompile(`^ *(\[[^\]]+\]|[^:@#\s\[\]]*)(:[0-9]{0,5})? *$`)
	// joinedParams matches a wrong separator between two parameters.
	joinedParams = regexp.MustCompile(`;.*=|[?&]password=`)
)

// URL is a parsed address. Package net/url cannot replace it: that package refuses most lists of
// hosts, and omits parameters that it cannot read.
type URL struct {
	// Scheme is in lower case. User and Password are decoded.
	Scheme, User, Password string
	// Hosts is a list with commas, and Path has no leading slash. Both are still percent-encoded.
	Hosts, Path string
	Params      []Param
}

// Param is a decoded parameter.
type Param struct {
	Key, Value string
	// written is KEY=VALUE as the user wrote it.
	written string
}

// Parse splits a URL. A # has no special meaning, as in libpq.
func Parse(text string) (u URL, err error) {
	u, login, query := cutURL(text)
	_, err = url.PathUnescape(login + "@" + u.Hosts + "/" + u.Path)
	if err != nil || !schemePattern.MatchString(u.Scheme) || !areHosts(u.Hosts) ||
		strings.ContainsFunc(text, unicode.IsControl) || joinedParams.MatchString(u.Path) {
		return URL{}, usertext.Errorf("", "the URL cannot be parsed; a port must be a number, an "+
			"IPv6 address needs brackets, and special characters must be percent-encoded")
	}
	user, password, _ := strings.Cut(login, ":")
	u.User, u.Password = unescape(user), unescape(password)
	return u, u.parseQuery(query)
}

// cutURL sets Scheme, Hosts and Path, and returns the other parts as they are written.
func cutURL(text string) (u URL, login, query string) {
	scheme, rest, hasScheme := strings.Cut(text, "://")
	if !hasScheme {
		return URL{}, "", ""
	}
	login, rest = cutLogin(rest)
	rest, query, _ = strings.Cut(rest, "?")
	u.Scheme = strings.ToLower(scheme)
	u.Hosts, u.Path, _ = strings.Cut(rest, "/")
	return u, login, query
}

// cutLogin splits at the @ before the hosts. A password may contain an unencoded @ or ?.
func cutLogin(text string) (login, rest string) {
	authority, _, _ := strings.Cut(text, "/")
	head, query, _ := strings.Cut(authority, "?")
	query, _, _ = strings.Cut(query, "@")
	if strings.Contains(query, "=") && !strings.HasSuffix(head, ":") &&
		areHosts(head[strings.LastIndexByte(head, '@')+1:]) {
		authority = head // The URL has parameters and no path.
	}
	at := strings.LastIndexByte(authority, '@')
	return text[:max(at, 0)], text[at+1:]
}

func areHosts(list string) bool {
	return !slices.ContainsFunc(strings.Split(list, ","), func(host string) bool {
		return !hostPattern.MatchString(host)
	})
}

func (u *URL) parseQuery(query string) error {
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		key, value, hasValue := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		isSource := strings.HasPrefix(key, passwordParamPrefix)
		if _, err := url.PathUnescape(pair); err != nil || !hasValue ||
			joinedParams.MatchString(pair) || isSource && strings.Contains(value, " #") {
			return usertext.Errorf("Separate the NAME=VALUE pairs with &. In a value, write %3B "+
				"for ;, %23 for #, %25 for % and %26 for &.", "the part after the ? is not valid")
		}
		// A + is a space, except for libpq and in the source of a password.
		if !u.IsPostgres() && !isSource || key == ownerParam {
			value = strings.ReplaceAll(value, "+", " ")
		}
		u.Params = append(u.Params, Param{unescape(key), unescape(value), pair})
	}
	return nil
}

// IsPostgres reports whether the URL has a scheme of PostgreSQL.
func (u URL) IsPostgres() bool { return u.Scheme == "postgres" || u.Scheme == "postgresql" }

// Database returns the decoded path.
func (u URL) Database() string { return unescape(u.Path) }

// Query returns a copy of the parameters.
func (u URL) Query() url.Values {
	q := url.Values{}
	for _, p := range u.Params {
		q.Add(p.Key, p.Value)
	}
	return q
}

// CheckUnique returns an error if a parameter occurs twice.
func (u URL) CheckUnique() error {
	for key, values := range u.Query() {
		if len(values) > 1 {
			return usertext.Errorf("", "%.20q is given twice", key)
		}
	}
	return nil
}

// Encode returns the URL with its secrets and with the parameters q, encoded for a driver.
func (u URL) Encode(q url.Values) string {
	u.Path = url.PathEscape(u.Database())
	return u.join(pgurl.EncodeQuery(q))
}

// AsWritten returns the URL with its secrets, and with the parameters as the user wrote them.
func (u URL) AsWritten() string {
	var pairs []string
	for _, p := range u.Params {
		pairs = append(pairs, p.written)
	}
	return u.join(strings.Join(pairs, "&"))
}

func (u URL) join(query string) string {
	text := u.Scheme + "://"
	if u.Password != "" {
		text += url.UserPassword(u.User, u.Password).String() + "@"
	} else if u.User != "" {
		text += url.User(u.User).String() + "@"
	}
	text += u.Hosts + "/" + u.Path
	if query != "" {
		text += "?" + query
	}
	return text
}

// Redact returns a URL without its secrets. It keeps only the parameters that are known to be
// harmless, because a misspelt parameter may hold the password.
func Redact(text string) string {
	u, err := Parse(text)
	if err != nil {
		return "[not shown]"
	}
	u.Password = ""
	u.Params = slices.DeleteFunc(u.Params, func(p Param) bool {
		return !slices.Contains([]string{"host", "port", "dbname", "user", "sslmode", "socket",
			"tls"}, p.Key)
	})
	return u.Encode(u.Query())
}

// unescape decodes a text that Parse has checked.
func unescape(text string) string {
	decoded, _ := url.PathUnescape(text)
	return decoded
}
