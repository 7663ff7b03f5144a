package resource

import (
	"errors"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/session/pgsession"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// MaxSessions bounds what an operator may allow.
const MaxSessions = 1000

// filesPerResource is how many connections and files one resource may take: 16 calls at one time,
// the session that holds the resolver lock, and what ends calls that take too long.
const filesPerResource = 24

// FilesNeeded is how many open files so many resources may need, with so many sessions for SQL.
func FilesNeeded(resources, sessions int) int { return resources*filesPerResource + sessions }

// ResolveSQLTarget resolves the URL at which the statements of clients are run.
func ResolveSQLTarget(src dsn.Source, ref string) (*Target, error) {
	t, err := Resolve(src, ref)
	if err != nil {
		return nil, err
	}
	if t.Kind != KindPostgres {
		return nil, exit.Usagef("Give the postgres:// URL of the application's role.",
			"clients' SQL can only run at a postgres:// URL: %s", t)
	}
	return &t, nil
}

// resolveExecuteTarget returns where this process runs SQL at a resource, or nil if its participant
// does.
func resolveExecuteTarget(src dsn.Source, t Target, ref string) (*Target, error) {
	switch {
	case t.Kind == KindGRPC && ref == "":
		return nil, nil
	case t.Kind == KindGRPC:
		return nil, exit.Usagef("Give --execute NAME alone, and --sql to the participant.",
			"the resource has a participant, which runs the SQL at its own URL")
	case t.Kind != KindPostgres:
		return nil, exit.Usagef("Give --execute only for PostgreSQL resources.",
			"resource %s cannot run clients' SQL", t)
	case ref == "":
		return nil, exit.Usagef("Give --execute NAME=env:APP_URL, with the application's role.",
			"clients' SQL must not run as the coordinator's role")
	}
	return ResolveSQLTarget(src, ref)
}

// postgresResource is a PostgreSQL resource of either kind.
type postgresResource interface {
	participant.Resource
	participant.Closer
	// Seen is the identity that connections are held to.
	Seen() (txn.Identity, txn.Position)
}

func newPostgres(c postgres.Config, readOnly bool) (postgresResource, error) {
	if readOnly {
		return postgres.NewReadOnly(c)
	}
	return postgres.New(c)
}

// openPostgres makes the adapter, which does not connect: a coordinator must start while one of its
// databases is down. With sessions it is within a keeper of them.
func (out *Opened) openPostgres(o Options) error {
	t := out.Target
	r, err := newPostgres(postgres.Config{Name: out.Name, DSN: t.DSN, OwnerRole: t.OwnerRole,
		Credentials: t.Credentials(), OldAfter: o.OldAfter,
		MaxServerConns: t.MaxServerConns}, t.ReadOnly)
	if bad, ok := errors.AsType[*pglogin.DSNError](err); ok {
		err = exit.Usagef("", "a parameter of %s is wrong: %s", t, bad.Reason)
	}
	if out.Manager = r; err != nil || o.SQL == nil {
		return err
	}
	out.SQL = o.SQL
	out.Identity = func() txn.Identity {
		identity, _ := r.Seen()
		return identity
	}
	if out.Manager, err = openSessions(r, t, o, out.Identity); err != nil {
		return errors.Join(err, r.Close())
	}
	return nil
}

func openSessions(
	r postgresResource, t Target, o Options, identity func() txn.Identity,
) (participant.Resource, error) {
	finisher, err := pglogin.ParseDSN(t.DSN)
	if err != nil {
		return nil, err
	}
	owner := o.SQL.OwnerRole
	if owner == "" {
		owner = t.OwnerRole
	}
	cfg := pgsession.Config{DSN: o.SQL.DSN, OwnerRole: owner, Finisher: finisher.ConnConfig.User,
		Credentials: o.SQL.Credentials(), MaxSessions: o.Sessions, ReadOnly: t.ReadOnly}
	if writable, ok := r.(*postgres.Resource); ok {
		cfg.Probes, cfg.CurrentFinisher = writable, writable
	}
	sessions, err := pgsession.New(cfg)
	if err != nil {
		return nil, err
	}
	return session.New(session.Config{Resource: r, Database: sessions, MaxSessions: o.Sessions,
		Identity: identity})
}
