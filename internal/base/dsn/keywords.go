package dsn

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/dsn/pgurl"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// pairPattern matches the beginning of a pair in libpq's form, up to its =.
var pairPattern = regexp.MustCompile(`^\s*([A-Za-z_][\w.]*)\s*=`)

// valuePattern matches what follows the =: spaces, then a value in single quotes or one without.
// In both, a backslash escapes the next character.
var valuePattern = regexp.MustCompile(`(?s)^(\s*)(?:'((?:\\.|[^\\'])*)'|((?:\\.?|[^\\\s])*))`)

var escapePattern = regexp.MustCompile(`(?s)\\(.?)`)

// hostNamePattern matches a host that can stand in a URL as it is.
var hostNamePattern = regexp.MustCompile(`^[\w.-]+$`)

// isKeyword reports whether libpq or gavel knows a keyword. pgx sends others to the server, as
// settings of the session.
func isKeyword(word string) bool {
	word = strings.ToLower(word)
	return strings.HasPrefix(word, "ssl") || strings.HasPrefix(word, "gavel_") ||
		isPlainKeyword(word) || slices.Contains([]string{"hostaddr", "database", "password",
		"service", "servicefile", "client_encoding"}, word)
}

// isPlainKeyword reports whether a parameter is known to hold no secret.
func isPlainKeyword(word string) bool {
	return slices.Contains([]string{"host", "port", "dbname", "user", "passfile", "connect_timeout",
		"options", "application_name", "target_session_attrs", "ssl", "sslmode", "sslrootcert",
		"sslcert", "sslkey", "sslcertmode", "sslnegotiation", "sslsni", "channel_binding",
		"require_auth", "krbspn", "krbsrvname", "min_protocol_version", "max_protocol_version",
		PasswordFileParam, logParam}, word)
}

// IsKeywordDSN reports whether a text begins as libpq's "host=… port=…".
func IsKeywordDSN(text string) bool {
	m := pairPattern.FindStringSubmatch(text)
	return m != nil && isKeyword(m[1])
}

// ToURL returns the postgres:// URL that says the same as a text in libpq's keyword form, so one
// set of rules redacts, compares and opens both. Any other text is returned as it is. Errors repeat
// nothing of the text.
func ToURL(text string) (string, error) {
	if !IsKeywordDSN(text) {
		return text, checkVariables(text)
	}
	pairs, err := parseKeywords(text)
	if err != nil {
		return "", err
	}
	if pairs.Has("hostaddr") {
		return "", keywordError("hostaddr is not supported: write host")
	}
	cut := func(key string) string {
		value := pairs.Get(key)
		if value != "" { // an empty value stays: it overrides a variable such as PGHOST
			pairs.Del(key)
		}
		return strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
	}
	login, host := cut("user"), ""
	// The URL of a log can refer to its password, but only in a parameter.
	if p := pairs.Get("password"); p != "" && !IsReference(p) {
		login += ":" + cut("password")
	}
	if login != "" {
		login += "@"
	}
	// The port stays a parameter: after the host, it would hide from [checkReplacement] that the
	// host is cut off.
	if hostNamePattern.MatchString(pairs.Get("host")) {
		host = cut("host")
	}
	text = "postgres://" + login + host + "/" + cut("dbname")
	if len(pairs) > 0 {
		text += "?" + pgurl.EncodeQuery(pairs)
	}
	return text, nil
}

// parseKeywords reads the pairs as libpq does, and the last one of a keyword counts. It also
// refuses the slips that would put a password into a value that is printed.
func parseKeywords(text string) (url.Values, error) {
	pairs := url.Values{}
	isAfterBarePassword := false
	for strings.TrimSpace(text) != "" {
		m := pairPattern.FindStringSubmatch(text)
		if m == nil || isAfterBarePassword && !isKeyword(m[1]) {
			return nil, keywordError("each part of the connection string must be KEYWORD=VALUE; " +
				"put a password or a value with spaces in straight single quotes")
		}
		key := m[1]
		if isKeyword(key) {
			key = strings.ToLower(key)
		}
		if key == "database" {
			key = "dbname"
		}
		text = text[len(m[0]):]
		v := valuePattern.FindStringSubmatch(text)
		spaces, quoted, bare := v[1], v[2], v[3]
		if spaces != "" && bare != "" && IsKeywordDSN(text) {
			return nil, keywordError("a keyword of the connection string has no value: remove " +
				"it, or write '' for an empty value")
		}
		if isBracedVariable(bare) {
			return nil, variableError()
		}
		if err := checkBareValue(key, bare); err != nil {
			return nil, err
		}
		pairs.Set(key, escapePattern.ReplaceAllString(quoted+bare, "$1"))
		text = text[len(v[0]):]
		isAfterBarePassword = strings.HasSuffix(key, "password") && bare != ""
	}
	return pairs, nil
}

// checkBareValue checks a value that does not stand in single quotes.
func checkBareValue(key, value string) error {
	switch {
	case strings.HasPrefix(value, "'"):
		return keywordError("a quote of the connection string is not closed")
	case strings.HasSuffix(key, "password"):
	case strings.IndexAny(value, `"“”„‘’«`) == 0:
		return keywordError("a value of the connection string must stand in straight single " +
			"quotes, or in none")
	case strings.Contains(value, "=") && key != "options":
		return keywordError("the pairs of a connection string must be separated by spaces; put a " +
			"value with = in single quotes")
	}
	return nil
}

func keywordError(what string) error {
	return usertext.Errorf("For example: host=db1 port=5432 dbname=bank user=gavel "+
		"application_name='my shop'", "%s", what)
}
