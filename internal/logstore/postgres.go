package logstore

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// parsePostgres checks a URL without secrets, or a reference.
func parsePostgres(text string) (string, error) {
	if dsn.IsReference(text) {
		_, name, _ := strings.Cut(text, ":")
		if name == "" || strings.Contains(name, "://") || strings.Contains(name, "=") {
			return "", usertext.Errorf("", "env: and file: must be followed by the name of a "+
				"variable or file that holds a postgres:// URL")
		}
		return text, nil
	}
	place, err := dsn.ToURL(text)
	if err != nil {
		return "", err
	}
	u, err := dsn.ParseLogURL(place)
	if place != text && u.Password != "" {
		return "", usertext.Errorf("", "the place of a log is printed, so write "+
			"password=env:VARIABLE, or put all of it into a variable and give env:VARIABLE")
	}
	return place, cmp.Or(err, u.CheckPrintable())
}

// resolvePostgres returns the URL that a place is or refers to, and its database.
func resolvePostgres(place string, src dsn.Source) (u dsn.URL, d dsn.Database, err error) {
	text, err := src.Lookup(place)
	if err != nil {
		return u, d, err
	}
	if !dsn.HasPostgresScheme(text) {
		return u, d, usertext.Errorf("", "%s must hold a postgres:// URL", place)
	}
	parse := src.LogParser()
	if d, err = parse(text); err == nil {
		u, err = dsn.Parse(text)
	}
	return u, src.FollowFile(d, place, text, parse), err
}

// Primary returns the database of a place in PostgreSQL, for a session that sets it up. Of several
// hosts it selects the primary. The caller stops its Password.
func Primary(place string, src dsn.Source) (dsn.Database, error) {
	_, d, err := resolvePostgres(place, src)
	if err != nil {
		return d, err
	}
	u, err := dsn.Parse(d.DSN)
	q := u.Query()
	if strings.Contains(u.Hosts+q.Get("host"), ",") && !q.Has("target_session_attrs") {
		q.Set("target_session_attrs", "primary")
	}
	return dsn.Database{DSN: u.Encode(q), Password: d.Password}, err
}

// connectPostgres does not call the server.
func connectPostgres(place string, o Options) (*Shared, error) {
	u, d, err := resolvePostgres(place, dsn.Source{Getenv: o.Getenv, Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	c, err := pglog.Dial(pglog.Config{DSN: d.DSN, Credentials: d.Credentials(), Name: d.LogName,
		AskWitnesses: o.AskWitnesses, Logger: cmp.Or(o.Logger, slog.New(slog.DiscardHandler))})
	if err != nil {
		return nil, usertext.Errorf("", "a parameter of %s is wrong: %v", place, err)
	}
	return &Shared{Store: c.Store(), Postgres: c, place: place, name: d.LogName,
		formatSibling: u.PrintableLog, close: func() error {
			defer d.Password.Stop()
			return c.Close()
		}}, nil
}

// isAside reports whether the place has the old log of an adoption or a move, which is read-only.
func (s *Shared) isAside() bool { return strings.Contains(s.name, "/") }

// postgresSite creates the tables only when a log is about to be written.
type postgresSite struct {
	pglog.Site
	store      *Shared
	isLossless bool
}

func (s *Shared) openPostgresSite(ctx context.Context, isLossless bool) (Site, error) {
	if s.isAside() {
		return Site{}, usertext.Errorf("Name the log itself.", "%s has what an adoption or a move "+
			"has left, which can only be read", s.place)
	}
	_, err := s.Check(ctx)
	isRefused := errors.Is(err, etcdlog.ErrUnfit) && !errors.Is(err, txlog.ErrNotALog) &&
		!errors.Is(err, pglog.ErrNoTimeline)
	if isRefused || errors.Is(err, etcdlog.ErrUnreachable) {
		return Site{}, err
	}
	site := postgresSite{s.Postgres.Site(), s, isLossless}
	site.Patience = s.Patience
	return Site{site, site}, nil
}

// Free implements coordinator.Site.
func (s postgresSite) Free(ctx context.Context, id txn.LogID, size int64) error {
	if err := s.setUp(ctx); err != nil {
		return err
	}
	return s.Site.Free(ctx, id, size)
}

// Create implements coordinator.Creator.
func (s postgresSite) Create(ctx context.Context, id txn.LogID, now time.Time) error {
	if err := s.setUp(ctx); err != nil {
		return err
	}
	return s.Site.Create(ctx, id, now)
}

func (s postgresSite) setUp(ctx context.Context) error {
	return s.store.CallPostgres(ctx, func(ctx context.Context) error {
		return s.store.Postgres.Setup(ctx, s.isLossless)
	})
}

// Status describes the server and the tables of a log in PostgreSQL.
func (s *Shared) Status(ctx context.Context) (status pglog.Status, err error) {
	err = s.CallPostgres(ctx, func(ctx context.Context) (err error) {
		status, err = s.Postgres.Status(ctx)
		return err
	})
	return status, err
}

// CallPostgres makes one call of the client of a command, with the patience and the errors that the
// calls of the log have.
func (s *Shared) CallPostgres(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, postgresCommandTimeout)
	defer cancel()
	err := call(ctx)
	_, hasAnswered := errors.AsType[*pgconn.PgError](err)
	if err == nil || hasAnswered || errors.Is(err, etcdlog.ErrUnfit) ||
		errors.Is(err, etcdlog.ErrOtherCluster) || errors.Is(err, context.Canceled) {
		return err
	}
	return &pglog.UnreachableError{Cause: err}
}
