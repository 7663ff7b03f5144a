// Package logstore opens a transaction log by its place: a directory, PostgreSQL or etcd.
//
//	/var/lib/gavel                       a directory
//	postgres://USER@H1,H2:5433/DATABASE  tables at the one of these servers that is the primary
//	  ?gavel_log=NAME                    one of several logs there
//	  ?password=env:VAR or file:PATH     or PGPASSWORD, or a passfile; libpq's other parameters
//	host=… dbname=…                      the same in libpq's other form
//	env:VAR, file:PATH                   such a URL, which may hold the password
//	etcd://H1:2379,H2:2379,H3:2379/NAME  the keys below /NAME in an etcd cluster
//	  etcd://USER@…?password=env:VAR     as a user, with a password from an environment variable
//	  ?password=file:PATH                or from a file
//	  ?ca=FILE&cert=FILE&key=FILE        with TLS; cert and key only if etcd asks for them
//	  ?insecure=true                     without TLS, beyond this machine
//
// The text of a place has no secrets: it may be printed, and stand in the arguments of a process.
package logstore

import (
	"os"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// Usage describes the value of a flag or argument that is a place.
const Usage = "DIR, postgres://USER@HOST/DATABASE or etcd://HOST:PORT,…/NAME"

// InEtcd reports whether a place is in etcd.
func InEtcd(place string) bool { return strings.HasPrefix(strings.ToLower(place), "etcd://") }

// InPostgres reports whether a place is in PostgreSQL. Up to 0.2.0 every text except a URL named a
// directory, so an existing directory keeps that meaning.
func InPostgres(place string) bool {
	if !dsn.IsReference(place) && !dsn.IsKeywordDSN(place) {
		return dsn.HasPostgresScheme(place)
	}
	info, err := os.Stat(place)
	return err != nil || !info.IsDir()
}

// IsShared reports whether several coordinators can reach a place.
func IsShared(place string) bool { return InEtcd(place) || InPostgres(place) }

// ServerName returns the kind of server that stores a shared log, for messages.
func ServerName(place string) string {
	if InPostgres(place) {
		return "PostgreSQL"
	}
	return "etcd"
}

// Parse checks a place, and returns it with ~ expanded and the keyword form written as a URL. Its
// errors do not repeat the text, which may contain a password by mistake.
func Parse(text string) (place string, err error) {
	switch {
	case InPostgres(text):
		return parsePostgres(text)
	case InEtcd(text):
		_, err := parseEtcd(text)
		return text, err
	}
	if place, err = usertext.ExpandPath(text); err != nil {
		err = usertext.Errorf("Give "+Usage+".", "%v", err)
	}
	return place, err
}
