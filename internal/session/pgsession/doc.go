// Package pgsession implements session.Database for PostgreSQL, to run SQL for clients that have no
// database driver. Go applications should use client/pgxtx or client/sqltx instead.
//
//	sessions, err := pgsession.New(pgsession.Config{
//		DSN: dsn, OwnerRole: "gavel_owner", Finisher: "gavel",
//	})
//	keeper, err := session.New(session.Config{Resource: r, Database: sessions})
//
// Client SQL runs as the DSN's role, and only that role's privileges restrict it. Use a dedicated
// role with only the privileges that clients need.
//
// Statements use the extended protocol, so each message holds a single statement. A keyword check
// rejects transaction control statements, and also COPY, which would wait for data. If a statement
// ends the transaction anyway, its command tag or the session's status reveals that. The session is
// then closed, and votes No.
//
// Before a branch votes, search_path is set to pg_catalog, so client functions cannot shadow system
// functions. A branch that has only read is rolled back. A serializable branch is prepared instead,
// so the database validates its reads, and it votes Yes.
//
// Connections are reused, with DISCARD ALL between branches. No setting, role, lock, temporary
// table or cursor leaks from one client to the next.
//
// # Values
//
//	bool                       bool
//	smallint, integer, bigint  int64
//	real, double precision     double
//	bytea                      bytes
//	everything else            text, as PostgreSQL writes it
//
// Each branch begins with UTF-8, standard strings, ISO dates and PostgreSQL's default formats for
// other values, regardless of the role's defaults. DSN parameters override all but the encoding.
//
// The statement determines each parameter's type. Any value that PostgreSQL can parse as that type
// is accepted, such as an int64 or text for a numeric. If the type is ambiguous, cast it: $1::int.
package pgsession
