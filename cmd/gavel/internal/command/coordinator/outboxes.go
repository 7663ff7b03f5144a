package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/console"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// backlogTimeout is how long a database may take to show its backlog. It ends before the time of a
// page does, so the page can show the other databases.
const backlogTimeout = 2 * time.Second

// outboxes implements console.Outboxes on the databases of a coordinator.
type outboxes struct {
	process *process
	// reads lets all browsers share one connection to each database.
	reads singleflight.Group
}

// targets returns the resources that the coordinator uses now. A standby refuses.
func (o *outboxes) targets(ctx context.Context) (map[string]resource.Opened, error) {
	f := &o.process.frontend
	inUse, err := f.Resources(ctx)
	if err != nil {
		return nil, err
	}
	known := map[string]resource.Opened{}
	for _, opened := range o.process.resources {
		known[opened.Name] = opened
	}
	f.added.mu.Lock()
	defer f.added.mu.Unlock()
	for name, opened := range f.added.opened {
		known[name] = opened
	}
	targets := map[string]resource.Opened{}
	for _, r := range inUse {
		if t, ok := known[r.Name]; ok {
			targets[r.Name] = t
		}
	}
	return targets, nil
}

func canHaveOutbox(o resource.Opened) bool {
	return o.Kind == resource.KindPostgres && !o.Target.ReadOnly
}

// loginSource is a *postgres.Resource. In a replica, only the adapter has the database's address.
type loginSource interface {
	Login() (address string, credentials login.Func)
}

func toDatabase(o resource.Opened) relay.Database {
	db := relay.Database{DSN: o.Target.DSN, Credentials: o.Target.Credentials()}
	if source, ok := o.Manager.(loginSource); ok {
		db.DSN, db.Credentials = source.Login()
	}
	return db
}

// findDatabase returns the address of a resource that can have an outbox.
func (o *outboxes) findDatabase(ctx context.Context, name string) (relay.Database, error) {
	targets, err := o.targets(ctx)
	if err == nil && !canHaveOutbox(targets[name]) {
		err = txn.Refusef(txn.ReasonInvalid, "resource",
			"must be a PostgreSQL database of this coordinator (got %.64q)", name)
	}
	return toDatabase(targets[name]), err
}

// List implements console.Outboxes.
func (o *outboxes) List(ctx context.Context) ([]console.Outbox, error) {
	targets, err := o.targets(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]console.Outbox, len(targets))
	var wg sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(targets)) {
		wg.Go(func() {
			shared, _, _ := o.reads.Do(name, func() (any, error) {
				// Other browsers may wait for this read, so it outlives the one that began it.
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), backlogTimeout)
				defer cancel()
				return o.read(ctx, name, targets[name]), nil
			})
			all[i] = shared.(console.Outbox)
		})
	}
	wg.Wait()
	return all, nil
}

func (o *outboxes) read(ctx context.Context, name string, t resource.Opened) console.Outbox {
	switch {
	case t.Kind == resource.KindGRPC:
		return console.Outbox{Resource: name, State: console.OutboxRemote}
	case !canHaveOutbox(t):
		return console.Outbox{Resource: name, State: console.OutboxUnsupported}
	}
	b, err := relay.ReadBacklog(ctx, toDatabase(t),
		relay.Limits{Topics: 100, Waiting: 100_000, Failed: 20_000, Listed: 20})
	switch {
	case errors.Is(err, relay.ErrNoOutbox):
		return console.Outbox{Resource: name, State: console.OutboxMissing}
	case pgbranch.NoTable(err) && !isConnectError(err):
		return console.Outbox{Resource: name, State: console.OutboxDenied, Err: err,
			SetupCommand: relay.SetUpCommand(name, toDatabase(t))}
	case err != nil:
		return console.Outbox{Resource: name, State: console.OutboxUnreachable, Err: err}
	}
	relays := o.process.relays
	out := console.Outbox{Resource: name, State: console.OutboxRead, Dead: toMessages(b.Dead),
		Failing: toMessages(b.Failing), HasMoreTopics: b.HasMoreTopics,
		HasMoreFailures: b.HasMoreFailures, HasRelay: b.HasRelay, HasBrokers: relays.HasBrokers(),
		Unrouted: map[string]bool{}}
	for _, topic := range b.Topics {
		out.Topics = append(out.Topics, console.Topic(topic))
		out.Unrouted[topic.Name] = relays.HasBrokers() && !relays.HasBroker(topic.Name)
	}
	return out
}

// isConnectError reports whether an error is that of the login, where a missing right has the same
// SQLSTATE as at a table.
func isConnectError(err error) bool {
	_, ok := errors.AsType[*pgconn.ConnectError](err)
	return ok
}

func toMessages(failures []relay.Failure) []console.Message {
	all := make([]console.Message, len(failures))
	for i, f := range failures {
		all[i] = console.Message(f)
	}
	return all
}

// FindDead implements console.Outboxes.
func (o *outboxes) FindDead(ctx context.Context, name string, id int64) (console.DeadGroup, error) {
	db, err := o.findDatabase(ctx, name)
	if err != nil {
		return console.DeadGroup{}, err
	}
	g, err := relay.FindDead(ctx, db, id)
	return console.DeadGroup{First: console.Message(g.First), Count: g.Count, Last: g.Last},
		explainOutboxError(name, err)
}

// ChangeDead implements console.Outboxes. The audit entry is written between the change and its
// commit. So a crash cannot leave a change without an entry, and a coordinator that has lost the
// log changes nothing. As with other acts, a log that is only late does not stop the change.
func (o *outboxes) ChangeDead(ctx context.Context, name string, c console.DeadChange) (int, error) {
	db, err := o.findDatabase(ctx, name)
	if err != nil {
		return 0, err
	}
	// A browser that leaves must not separate the entry from the commit.
	ctx = context.WithoutCancel(ctx)
	var entry txn.AuditEntry
	var auditErr error
	n, err := relay.ChangeDead(ctx, db, relay.DeadChange(c), func(topic string, n int) error {
		entry = describeDeadChange(name, topic, c, n)
		if auditErr = o.process.frontend.Audit(ctx, entry); isApplied(auditErr) {
			return nil
		}
		return auditErr
	})
	switch {
	case errors.Is(err, relay.ErrUnconfirmed):
		entry.After = "not known: the database did not confirm the commit"
		_ = o.process.frontend.Audit(ctx, entry) // the operator is sent the error in any case
	case auditErr != nil:
		return n, auditErr
	}
	return n, explainOutboxError(name, err)
}

// describeDeadChange leaves the key out, because the log keeps an entry after the message is gone.
func describeDeadChange(name, topic string, c console.DeadChange, n int) txn.AuditEntry {
	e := txn.AuditEntry{Action: txn.AuditRetryMessage, Resource: name, After: "to be sent again",
		Before: fmt.Sprintf("dead message %d (%s) of topic %s", c.ID, c.UUID, topic)}
	if n > 1 {
		e.Before = fmt.Sprintf("%d dead messages from %d to %d of topic %s", n, c.ID, c.Last, topic)
	}
	if c.Drop {
		e.Action, e.After = txn.AuditDropMessage, "dropped"
	}
	return e
}

// explainOutboxError says what an error of a database means for its messages.
func explainOutboxError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, relay.ErrNotDead), errors.Is(err, relay.ErrNoOutbox):
		return console.ErrNotDead
	case errors.Is(err, relay.ErrUnconfirmed):
		return status.Errorf(codes.Unavailable, "resource %s: %v; the change may have taken "+
			"effect, and the list of messages shows whether it has", name, err)
	}
	return status.Errorf(codes.Unavailable, "resource %s: %v; nothing was changed", name, err)
}

// Audit records an action of the operator of ctx.
func (f *frontend) Audit(ctx context.Context, e txn.AuditEntry) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		return struct{}{}, c.Audit(ctx, e)
	})
	return err
}
