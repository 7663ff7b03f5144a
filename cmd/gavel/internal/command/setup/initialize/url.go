package initialize

import (
	"fmt"
	"hash/crc32"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/dsn"
)

// databaseURL is a URL whose parts can be replaced.
type databaseURL struct {
	// hosts and database are percent-encoded.
	scheme, password, hosts, database string
	user                              string
	params                            map[string]string
}

// splitURL takes a URL that has been parsed before.
func splitURL(text string) databaseURL {
	parsed, _ := dsn.Parse(text)
	u := databaseURL{parsed.Scheme, parsed.Password, parsed.Hosts, parsed.Path, parsed.User,
		map[string]string{}}
	for _, p := range parsed.Params {
		u.params[p.Key] = p.Value
	}
	return u
}

// escape writes a space as %20, because libpq takes a + literally.
func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

// format returns the URL, with the secrets that it has.
func (u databaseURL) format() string {
	login := escape(u.user)
	if u.password != "" {
		login += ":" + escape(u.password)
	}
	if login != "" {
		login += "@"
	}
	text, separator := u.scheme+"://"+login+u.hosts+"/"+u.database, "?"
	for _, key := range slices.Sorted(maps.Keys(u.params)) {
		value := strings.ReplaceAll(escape(u.params[key]), "%2F", "/")
		text += separator + escape(key) + "=" + value
		separator = "&"
	}
	return text
}

// routeParams say where a URL leads, and how the server is verified. All others may be secrets of
// the administrator, or be meant for its session alone.
func routeParams() []string {
	return []string{"host", "port", "dbname", "sslmode", "sslrootcert", "sslnegotiation", "sslsni",
		"channel_binding", "target_session_attrs", "connect_timeout", "gavel_log", "socket", "tls",
		"timeout", dsn.MaxConnectionsParam}
}

// forRole returns the URL of the same database for another role, without a password.
func (u databaseURL) forRole(role string) databaseURL {
	u.user, u.password, u.params = role, "", maps.Clone(u.params)
	maps.DeleteFunc(u.params, func(key, _ string) bool {
		return !slices.Contains(routeParams(), key)
	})
	return u
}

// withParam leaves a parameter out if its value is empty.
func (u databaseURL) withParam(key, value string) databaseURL {
	u.params = maps.Clone(u.params)
	if u.params[key] = value; value == "" {
		delete(u.params, key)
	}
	return u
}

var notInFileName = regexp.MustCompile(`[^A-Za-z0-9_.@-]+`)

// maxFileStem bounds the readable part of the name of a password file, in bytes.
const maxFileStem = 100

// server returns the URL's hosts and port.
func (u databaseURL) server() string {
	host := u.hosts + u.params["host"] + u.params["socket"]
	if port := u.params["port"]; port != "" {
		host += ":" + port
	}
	return host
}

// passwordFileName depends on role and server, so a later run finds it for another database there.
func (u databaseURL) passwordFileName() string {
	host := u.server()
	full := u.user + "@" + host
	stem := notInFileName.ReplaceAllString(full, "-")
	if strings.Contains(host, "/") {
		stem = notInFileName.ReplaceAllString(u.user, "-") + "@socket"
	}
	if stem != strings.ReplaceAll(full, ":", "-") || len(stem) > maxFileStem {
		stem = fmt.Sprintf("%.*s-%08x", maxFileStem, stem, crc32.ChecksumIEEE([]byte(full)))
	}
	return stem + ".password"
}
