package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// After these errors, the call has had no effect.
var (
	// ErrBatch is returned for a call with more than participant.MaxBatch branches.
	ErrBatch = sqlresource.ErrBatch
	// ErrClosed is returned by every method after Close.
	ErrClosed = sqlresource.ErrClosed
	// ErrTooManyLogs is returned if the branches of more than 16 logs are to be finished.
	ErrTooManyLogs = sqlresource.ErrTooManyLogs
)

// Resource is one PostgreSQL database. It implements participant.Resource, Delegate, Describer and
// Closer, and is safe for concurrent use.
type Resource struct {
	config    Config
	connector *connector
	shared    *sqlresource.Resource[*session]
	// validators and exporters serve participant.Isolator.
	validators, exporters sqlresource.SidePool[*session]
	timelines             timelineCache
	// manyPrepared is set if the last listing exceeded [manyPreparedThreshold].
	manyPrepared atomic.Bool
	outbox       outbox
	listener     listener
	witness      dedicatedSession
	// raised maps each txn.LogID to the txn.Fence that this process last wrote to the witness.
	raised sync.Map
	// wasIdle is set if the last listing was empty. The next listing then tries listIfIdle.
	wasIdle atomic.Bool
	markers sqlresource.MarkerCursor
}

var (
	_ participant.Resource  = (*Resource)(nil)
	_ participant.Delegate  = (*Resource)(nil)
	_ participant.Describer = (*Resource)(nil)
	_ participant.Closer    = (*Resource)(nil)
)

// Open creates a resource, and connects once to detect a wrong address early. The error is a
// [HeldError], [ErrStandby], or a configuration or connection error.
func Open(ctx context.Context, c Config) (*Resource, error) {
	r, err := New(c)
	if err != nil {
		return nil, err
	}
	if err := r.shared.Use(ctx, func(*session) error { return nil }); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// New is like [Open] but does not connect, so a coordinator can start while a database is down.
func New(c Config) (*Resource, error) { return newResource(c, false) }

func newResource(c Config, isReadOnly bool) (*Resource, error) {
	db, err := dsn.ResolveConfig(&c.DSN, &c.Credentials, dsn.ParsePostgres)
	switch {
	case err != nil:
		return nil, fmt.Errorf("postgres: %w", err)
	case db.ReadOnly && !isReadOnly:
		return nil, errors.New("postgres: a DSN with gavel_read_only needs NewReadOnly")
	case !isReadOnly:
		c.OwnerRole = cmp.Or(c.OwnerRole, db.OwnerRole)
	}
	c.MaxServerConns = cmp.Or(c.MaxServerConns, db.MaxServerConns)
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.MaxConns, c.ConnectTimeout = c.limits().Defaults()
	c.OldAfter = cmp.Or(c.OldAfter, time.Hour)
	k, err := newConnector(c)
	if err != nil {
		return nil, err
	}
	r := &Resource{config: c, connector: k,
		outbox: outbox{timeout: outboxTimeout, wakeup: make(chan struct{}, 1),
			seenEmpty: make(chan struct{}, 1)},
		listener:  listener{dedicatedSession: newDedicatedSession()},
		witness:   newDedicatedSession(),
		timelines: timelineCache{forks: map[uint32][]pgbranch.Fork{}}}
	r.shared = sqlresource.New(sqlresource.Dialect[*session]{Name: "postgres",
		Connect: k.connectPooled, Take: r.acquireResolverLock, Join: acquireWorkerLock,
		Reset: resetRole,
		Ping:  func(ctx context.Context, s *session) error { return s.Ping(ctx) }}, c.limits())
	k.past, k.spares = &r.shared.Past, r.shared.NewSpares(k.spareDialect())
	r.validators, r.exporters = r.shared.NewSidePool(1), r.shared.NewSidePool(maxExporters)
	r.shared.Expect(c.Expect, c.Seen)
	return r, nil
}

// Expect sets the registered identity and the highest known position. Call it at registration, or
// when an operator accepts a replaced database. All connections are reopened and verified against
// the new values.
func (r *Resource) Expect(identity txn.Identity, position txn.Position) {
	// A coordinator that has lost its log also calls Expect, and must not reconnect afterwards.
	r.outbox.isActive.Store(false)
	r.raised.Clear()
	r.shared.Expect(identity, position)
}

// Seen returns the expected identity and the highest position seen so far.
func (r *Resource) Seen() (txn.Identity, txn.Position) { return r.shared.Past.Known() }

// Login returns what another connection with the resource's role needs. The address may contain a
// password, and the function may be nil.
func (r *Resource) Login() (address string, credentials login.Func) {
	return r.config.DSN, login.FuncOf(r.config.Credentials)
}

// String names the resource without secrets.
func (r *Resource) String() string { return r.config.String() }

// Close releases all resolver locks, closes all connections, and waits for their cleanup.
func (r *Resource) Close() error {
	r.outbox.close()
	r.listener.close()
	r.witness.close()
	r.CloseSpares()
	r.shared.Close()
	return nil
}

// Hello implements participant.Greeter: it takes the resolver lock, and returns when the
// sessions of older epochs have ended.
func (r *Resource) Hello(ctx context.Context, f txn.Fence) error {
	return r.shared.Hello(ctx, f)
}

// List returns all of gavel's prepared branches in this database, and the markers of the caller's
// log. It fails with [ErrStandby] or a [HeldError] if the server's list could be incomplete.
func (r *Resource) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	if err := r.shared.Admit(f, 0); err != nil {
		return participant.Listing{}, err
	}
	var l *participant.Listing
	var todo followUp
	err := r.shared.Poll(ctx, func(s *session) (err error) {
		if l, err = r.listIfIdle(ctx, s, f); l == nil && err == nil {
			l, todo, err = r.listFully(ctx, s, f)
		}
		if err == nil {
			l.History, err = r.listForks(ctx, s, l.Position.Timeline)
		}
		return err
	})
	if err == nil && todo.needsReconnect {
		err = r.shared.Reconnect(ctx, f)
	} else if err == nil {
		err = r.replaceEndedControl(ctx, f)
	}
	if err != nil {
		return participant.Listing{}, err
	}
	r.manyPrepared.Store(l.Used > manyPreparedThreshold)
	r.wasIdle.Store(len(l.Branches)+l.Unknown+len(l.Markers)+len(l.Coordinators) == 0)
	if todo.hasOldProbes {
		r.sweepProbes(ctx)
	}
	l.Right = r.shared.Number(f)
	return *l, nil
}

// followUp is the work that List does after it has released its session.
type followUp struct{ needsReconnect, hasOldProbes bool }

func (r *Resource) listFully(
	ctx context.Context, s *session, f txn.Fence,
) (*participant.Listing, followUp, error) {
	p, err := r.listPrepared(ctx, s, isBranchSQL, countSQL(f.Log))
	if err != nil {
		return nil, followUp{}, err
	}
	l := &participant.Listing{Identity: p.place.Identity, Position: p.place.Position,
		Branches: p.branches, Unknown: p.unknown, Truncated: p.truncated, Used: p.used,
		Limit: p.limit, Own: p.ownUsed, Connections: r.shared.Connections(p.connections)}
	l.Markers, err = r.listMarkers(ctx, s, f.Log)
	l.Delegate, l.ShouldDelegate = s.hasMarkers, p.isChosen
	if err == nil && r.shared.Holds(f.Log) {
		err = r.outbox.startIfUsable(ctx, s, r.shared)
	}
	var isConnected bool
	if err == nil && f == (txn.Fence{}) {
		l.Coordinators, err = r.listResolvers(ctx, s)
	} else if err == nil {
		l.Coordinators, isConnected, err = r.listOtherCoordinators(ctx, s, f)
	}
	return l, followUp{needsReconnect: !isConnected, hasOldProbes: p.hasOldProbes}, err
}

// Inquire reports the state of branches and changes nothing. The evidence determines the outcome of
// an unlisted branch; without evidence the branch is Gone. A listed branch may still be waiting for
// the standby, so Inquire confirms its durability as [Resource.Prepare] does.
func (r *Resource) Inquire(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return r.shared.Ask(ctx, f, b, func(s *session, findings []participant.Finding) error {
		return r.inquireBranches(ctx, s, b, findings)
	})
}

func (r *Resource) inquireBranches(
	ctx context.Context, s *session, b []participant.Branch, findings []participant.Finding,
) error {
	found, err := r.findPrepared(ctx, s, sqlresource.Names(b))
	if err != nil {
		return err
	}
	var barrierErr error
	if len(found) > 0 {
		barrierErr = pgbranch.Barrier(ctx, s.PgConn)
	}
	if barrierErr != nil && !errors.Is(barrierErr, pgbranch.ErrNotReplicated) {
		return fmt.Errorf("postgres: make the branches that %s lists durable: %w", r.config.Name,
			barrierErr)
	}
	for i := range b {
		listed, prepared := found[b[i].Name]
		switch {
		case prepared && listed.Ours && barrierErr != nil:
			findings[i] = participant.Finding{Reason: barrierErr.Error()}
		case prepared && listed.Ours:
			findings[i] = participant.Finding{Standing: txn.StandingPrepared,
				Evidence: listed.Evidence}
		case prepared:
			findings[i] = foreignFinding(listed)
		default:
			if findings[i], err = r.inferOutcome(ctx, s, b[i].Evidence, false); err != nil {
				return err
			}
		}
	}
	return nil
}
