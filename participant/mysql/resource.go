package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/mysql/mylogin"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// After each of these errors, nothing was done.
var (
	// ErrBatch is returned for a call with more than participant.MaxBatch branches.
	ErrBatch = sqlresource.ErrBatch
	// ErrClosed is returned by every method after Close.
	ErrClosed = sqlresource.ErrClosed
	// ErrTooManyLogs is returned if the branches of more than 16 logs are to be finished.
	ErrTooManyLogs = sqlresource.ErrTooManyLogs
)

// Resource is one MariaDB or MySQL database. It implements participant.Resource, Delegate,
// Describer and Closer, and is safe for concurrent use.
type Resource struct {
	config    Config
	connector *connector
	shared    *sqlresource.Resource[*session]
	lockCache lockCache
	markers   sqlresource.MarkerCursor
	// hasMarkers is set once the opt-in was seen, so markers are also removed after it is undone.
	hasMarkers atomic.Bool

	mu sync.Mutex
	// pruned holds, for each log, the sequence below which pruning is known to be complete.
	pruned map[txn.LogID]txn.Seq
}

var (
	_ participant.Resource  = (*Resource)(nil)
	_ participant.Describer = (*Resource)(nil)
	_ participant.Closer    = (*Resource)(nil)
)

// Open connects once, to fail early on a wrong address, and returns the resource. The error is a
// [HeldError], xabranch.ErrNoSetup, ErrReadOnly, ErrMySQL, or a configuration or connection error.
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

// New is like Open but does not connect, so a coordinator can start while the database is down.
func New(c Config) (*Resource, error) {
	db, err := dsn.ResolveConfig(&c.DSN, &c.Credentials, mylogin.ParseURL)
	if err != nil {
		return nil, fmt.Errorf("mysql: %w", err)
	}
	c.MaxServerConns = cmp.Or(c.MaxServerConns, db.MaxServerConns)
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.MaxConns, c.ConnectTimeout = c.limits().Defaults()
	k, err := newConnector(c)
	if err != nil {
		return nil, err
	}
	shared := sqlresource.New(sqlresource.Dialect[*session]{Name: "mysql", Connect: k.connectPooled,
		Take: k.takeResolverLock, Join: joinWorkers,
		Ping: func(ctx context.Context, s *session) error {
			return s.trackError(s.PingContext(ctx))
		},
	}, c.limits())
	k.past, k.spares = &shared.Past, shared.NewSpares(k.spareDialect())
	r := &Resource{config: c, connector: k, shared: shared, pruned: map[txn.LogID]txn.Seq{}}
	shared.Expect(c.Expect, c.Seen)
	return r, nil
}

// serverSQL returns the fields of sqlresource.Server.
const serverSQL = `SELECT CONCAT_WS(' ', 'mysql', @@hostname, @@port, @@datadir, @@server_id),
	@@max_connections`

// connectPooled implements sqlresource.Dialect.
func (k *connector) connectPooled(
	ctx context.Context,
) (s *session, server sqlresource.Server, err error) {
	if s, err = k.connect(ctx, sqlresource.ForPool); err != nil {
		return nil, server, err
	}
	ctx, cancel := context.WithTimeout(ctx, k.c.ConnectTimeout)
	defer cancel()
	err = s.QueryRowContext(ctx, serverSQL).Scan(&server.ID, &server.MaxConns)
	if err != nil {
		xabranch.Discard(s.Conn)
		return nil, server, fmt.Errorf("mysql: read max_connections: %w", err)
	}
	return s, server, nil
}

// Expect sets the registered identity and the highest known position. Call it at registration, or
// when an operator accepts a replaced database. It closes all connections, and new connections are
// checked against the new values.
func (r *Resource) Expect(identity txn.Identity, position txn.Position) {
	r.shared.Expect(identity, position)
}

// Seen returns the expected identity and the highest position seen so far.
func (r *Resource) Seen() (txn.Identity, txn.Position) { return r.shared.Past.Known() }

// String names the resource without secrets.
func (r *Resource) String() string { return r.config.String() }

// Close releases all resolver locks and closes all connections. It waits for connections in use.
func (r *Resource) Close() error {
	r.CloseSpares()
	r.shared.Close()
	return r.connector.db.Close()
}

// listChunk bounds the branch names in one query of gavel.branch.
const listChunk = 1000

// Hello implements participant.Greeter: it takes the resolver lock, and returns when the sessions
// of older epochs have ended.
func (r *Resource) Hello(ctx context.Context, f txn.Fence) error {
	return r.shared.Hello(ctx, f)
}

// Confirm implements participant.Confirmer.
func (r *Resource) Confirm(ctx context.Context, f txn.Fence) error {
	return r.shared.Confirm(ctx, f)
}

// Release implements participant.Releaser.
func (r *Resource) Release(log txn.LogID) { r.shared.Release(log) }

// List returns every prepared gavel branch at the server. Ours is false for branches of other
// databases. List returns a [HeldError] or xabranch.ErrReadOnly instead of a partial list. It also
// prunes some rows that are no longer needed. A backup's lock delays List, but does not fail it.
func (r *Resource) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	if err := r.shared.Admit(f, 0); err != nil {
		return participant.Listing{}, err
	}
	var l participant.Listing
	var isConnected bool
	held := r.shared.HeldLock(f)
	err := r.shared.Poll(ctx, func(s *session) (err error) {
		if l, err = r.listPrepared(ctx, s); err == nil {
			l.Coordinators, isConnected, err = r.otherCoordinators(ctx, s, f)
		}
		if err == nil && f.Log != 0 && r.hasMarkers.Load() {
			if l.Markers, err = r.listMarkers(ctx, s, f.Log); errors.Is(err,
				participant.ErrNoMarkers) {
				l.Delegate, err = false, nil // Describe reports the missing table.
			}
		}
		if err == nil && f != (txn.Fence{}) {
			r.pruneRows(ctx, s, f)
		}
		return err
	})
	if err == nil && !isConnected {
		// Worker sessions may have outlived the control session. The query says nothing about a
		// lock that a concurrent call has taken since, and replacing it would kill its workers.
		if held != nil && held == r.shared.HeldLock(f) {
			r.shared.Release(f.Log)
		}
		err = r.shared.Reconnect(ctx, f)
	}
	if err != nil {
		return participant.Listing{}, err
	}
	l.Connections = r.shared.Connections(0) // Counting them would take another query.
	return l, nil
}

// maxPrunes bounds the xabranch.Prune calls of one listing.
const maxPrunes = 8

// pruneRows removes some of the rows that the fence's log no longer needs. After a failure a later
// listing retries, because keeping a row longer is harmless.
func (r *Resource) pruneRows(ctx context.Context, s *session, f txn.Fence) {
	r.mu.Lock()
	done := f.Low <= r.pruned[f.Log]
	r.mu.Unlock()
	if done {
		return
	}
	// A process that falls silent during Prune keeps row locks, for which each listing of the next
	// epoch would wait. That epoch terminates only worker sessions.
	if lock := r.shared.HeldLock(f); lock != nil && joinWorkers(ctx, lock, s) != nil {
		return
	}
	for range maxPrunes {
		var removed int
		err := s.withShortLockWait(ctx, func() (err error) {
			removed, err = xabranch.Prune(ctx, s.Conn, f.Log, f.Low)
			return err
		})
		if s.trackError(err) != nil {
			return
		}
		if removed < xabranch.MaxPruned {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.pruned[f.Log] = max(r.pruned[f.Log], f.Low)
			return
		}
	}
}

func (r *Resource) listPrepared(ctx context.Context, s *session) (participant.Listing, error) {
	prepared, err := xabranch.Recover(ctx, s.Conn)
	if err != nil {
		return participant.Listing{}, err
	}
	l := participant.Listing{Unknown: prepared.Unknown,
		Used: len(prepared.Names) + prepared.Unknown}
	names := make([]txn.Name, 0, len(prepared.Names))
	for name := range prepared.Names {
		if len(names) == participant.MaxListed {
			l.Truncated = true
			break
		}
		names = append(names, name)
	}
	rows := make(map[txn.Name]xabranch.Row, len(names))
	for rest := names; len(rest) > 0; {
		n := min(len(rest), listChunk)
		some, err := xabranch.Rows(ctx, s.Conn, rest[:n], true)
		if err != nil {
			return participant.Listing{}, err
		}
		for name, row := range some {
			rows[name] = row
		}
		rest = rest[n:]
	}
	place, err := r.advancePosition(ctx, s, rows)
	if err != nil {
		return participant.Listing{}, err
	}
	l.Identity, l.Position, l.Delegate = place.Identity, place.Position, place.IsDelegate
	for _, name := range names {
		l.Branches = append(l.Branches, toListed(s, place, name, rows))
	}
	return l, nil
}

// advancePosition raises the server's position to the highest branch number in rows. A delegate's
// branches are never listed, so its committed rows count too. The returned position is durable.
func (r *Resource) advancePosition(
	ctx context.Context, s *session, rows map[txn.Name]xabranch.Row,
) (xabranch.Place, error) {
	place, err := r.connector.identifyServer(ctx, s)
	if err != nil {
		return place, err
	}
	var high uint64
	if place.IsDelegate {
		r.hasMarkers.Store(true)
		row := s.QueryRowContext(ctx, "SELECT COALESCE(MAX(number), 0) FROM gavel.branch")
		if err := row.Scan(&high); err != nil {
			return place, err
		}
	}
	for _, row := range rows {
		high = max(high, row.Number)
	}
	place.Position, err = r.durablePosition(ctx, s, place.Position, high)
	return place, err
}

// durablePosition returns a durable position of at least read and number. It syncs only if needed.
//
// If a backup's lock blocks the write, the result is read, and a later listing raises the position.
// The commit that stored read has had the whole wait to finish its sync.
func (r *Resource) durablePosition(
	ctx context.Context, s *session, read txn.Position, number uint64,
) (at txn.Position, err error) {
	if number = max(number, read.LSN); r.isDurable(number) {
		read.LSN = number
		return read, nil
	}
	err = s.withShortLockWait(ctx, func() (err error) {
		at, err = r.syncPosition(ctx, s, number)
		return err
	})
	if xabranch.Number(err) == numLockTimeout {
		return read, nil
	}
	return at, err
}

// isDurable reports whether a sync of this adapter has covered a position.
func (r *Resource) isDurable(position uint64) bool {
	_, seen := r.shared.Past.Known()
	return position <= seen.LSN
}

// syncPosition calls xabranch.Vouch and records the durable position that it returns.
func (r *Resource) syncPosition(
	ctx context.Context, s *session, number uint64,
) (txn.Position, error) {
	at, err := xabranch.Vouch(ctx, s.Conn, number)
	if err == nil {
		r.shared.Past.Learn(at)
	}
	return at, err
}

func toListed(
	s *session, place xabranch.Place, name txn.Name, rows map[txn.Name]xabranch.Row,
) participant.Listed {
	row, ok := rows[name]
	return participant.Listed{Name: name, Ours: !ok || row.Database == s.database,
		Owner: row.User, Age: row.Age, Evidence: preparedEvidence(place, row)}
}

func preparedEvidence(place xabranch.Place, row xabranch.Row) txn.Evidence {
	return txn.Evidence{Identity: place.Identity, Position: place.Position, XID: row.Number}
}

// Inquire reports the state of branches. It changes nothing but the stored position of the server's
// history. If a branch is not listed, its row tells how it ended; without evidence it is Gone.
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
	seen, place, err := r.inspectAndSync(ctx, s, sqlresource.Names(b))
	if err != nil {
		return err
	}
	var gone []int
	for i := range b {
		switch at := seen[b[i].Name]; {
		case at.State == xabranch.StateAbsent || at.State == xabranch.StateHidden:
			gone = append(gone, i)
		case !at.HasRow:
			findings[i] = participant.Finding{Reason: reasonNoRow}
		case at.Row.Database != s.database:
			findings[i] = foreignFinding(at.Row.Database)
		default:
			findings[i] = participant.Finding{Standing: txn.StandingPrepared,
				Evidence: preparedEvidence(place, at.Row)}
		}
	}
	return r.findOutcomes(ctx, s, b, gone, findings)
}

// inspectAndSync reads the state of branches. If any are prepared, it forces a sync to make them
// durable, and raises the server's position to their highest number.
func (r *Resource) inspectAndSync(
	ctx context.Context, s *session, names []txn.Name,
) (map[txn.Name]xabranch.Seen, xabranch.Place, error) {
	seen, err := xabranch.Sight(ctx, s.Conn, names)
	if err != nil {
		return nil, xabranch.Place{}, err
	}
	var prepared bool
	var high uint64
	for _, at := range seen {
		if at.HasRow && at.State != xabranch.StateHidden {
			prepared, high = true, max(high, at.Row.Number)
		}
	}
	var at txn.Position
	if prepared {
		if at, err = r.syncPosition(ctx, s, high); err != nil {
			return nil, xabranch.Place{}, err
		}
	}
	place, err := r.connector.identifyServer(ctx, s)
	if prepared {
		place.Position = at
	}
	return seen, place, err
}

// findOutcomes sets the findings of branches that this session's last XA RECOVER did not list.
func (r *Resource) findOutcomes(
	ctx context.Context, s *session, b []participant.Branch, gone []int,
	findings []participant.Finding,
) error {
	if len(gone) == 0 {
		return nil
	}
	place, err := r.connector.identifyServer(ctx, s)
	if err != nil {
		return err
	}
	inquiries := make([]xabranch.Inquiry, len(gone))
	for n, i := range gone {
		inquiries[n] = xabranch.Inquiry{Name: b[i].Name, Evidence: b[i].Evidence}
	}
	answers, err := xabranch.Standing(ctx, s.Conn, place, inquiries)
	if err != nil {
		return err
	}
	// Force a sync before reporting an outcome. InnoDB makes a commit visible before it is durable,
	// and does not sync a rollback.
	unsynced := place.Flush != 1
	if slices.ContainsFunc(answers, hasEnded) && !unsynced {
		if _, err := xabranch.Vouch(ctx, s.Conn, 0); err != nil {
			return err
		}
	}
	for n, i := range gone {
		a := answers[n]
		if hasEnded(a) && unsynced {
			findings[i] = participant.Finding{Reason: xabranch.ErrUnsynced.Error()}
			continue
		}
		findings[i] = participant.Finding{Standing: a.Standing, Reason: a.Reason,
			Evidence: txn.Evidence{Identity: place.Identity, Position: place.Position,
				XID: a.Number}}
	}
	return nil
}

func hasEnded(a xabranch.Answer) bool {
	return a.Standing == txn.StandingCommitted || a.Standing == txn.StandingRolledBack
}

// Prepare votes for branches that their applications have prepared, based on XA RECOVER:
//
//	(yes)      listed, with a row of this database, and a durable write of the adapter followed
//	(rowless)  listed without a row: Unknown. Nothing could prove later how it ended
//	(foreign)  of another database or log: Unknown
//	(unsynced) the server does not sync: Unknown
//	(absent)   not listed: Unknown. It may be prepared the next moment; only the session that runs
//	           the branch can vote No
func (r *Resource) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	return r.shared.Vote(ctx, f, b, func(s *session, votes []participant.Vote) error {
		seen, place, err := r.inspectAndSync(ctx, s, sqlresource.Names(b))
		if err != nil {
			return err
		}
		for i := range b {
			votes[i] = listedVote(f, s, place, b[i].Name, seen[b[i].Name])
		}
		return nil
	})
}

const reasonNoRow = "the branch was prepared without a row in gavel.branch, so nothing could " +
	"prove later how it ended: prepare it by the rules of gavel"

func listedVote(
	f txn.Fence, s *session, place xabranch.Place, name txn.Name, at xabranch.Seen,
) participant.Vote {
	switch {
	case name.Log != f.Log:
		return participant.Vote{Reason: sqlresource.ForeignLog().Reason} // (foreign)
	case at.State == xabranch.StateAbsent || at.State == xabranch.StateHidden:
		return participant.Vote{Reason: "the branch is not listed as prepared"} // (absent)
	case !at.HasRow:
		return participant.Vote{Reason: reasonNoRow} // (rowless)
	case at.Row.Database != s.database:
		return participant.Vote{Reason: foreignFinding(at.Row.Database).Reason} // (foreign)
	case place.Flush != 1:
		return participant.Vote{Reason: "innodb_flush_log_at_trx_commit is not 1, so the branch " +
			"may be lost"} // (unsynced)
	}
	return participant.Vote{Vote: txn.VoteYes, Evidence: preparedEvidence(place, at.Row)} // (yes)
}

func foreignFinding(database string) participant.Finding {
	return participant.Finding{Standing: txn.StandingForeign,
		Reason: fmt.Sprintf("the branch belongs to database %q of this server", database)}
}
