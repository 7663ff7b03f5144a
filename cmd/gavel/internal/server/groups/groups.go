// Package groups runs the requests of ExecuteTransaction that set group, as members of a
// pgxtx.Group at the URLs of --execute.
//
// Each client has its own groups, with their own connections, so nothing of a session reaches
// another client.
package groups

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// maxGroups bounds the groups, each of which has up to two connections to each database, and
	// maxGroupsOfClient those of a client with a name.
	maxGroups, maxGroupsOfClient = 32, 8
	// maxBytes bounds the requests in progress of one group, and separately their results.
	maxBytes = 16 << 20
	// maxTimeout is that of a group's transactions, unless the coordinator allows less.
	maxTimeout = 10 * time.Second
)

// Runner is a server.GroupRunner. It is safe for concurrent use.
type Runner struct {
	coordinator server.Coordinator
	// resources are those that can have groups, by their names.
	resources map[string]resource.Opened
	timeout   time.Duration
	closing   sync.WaitGroup

	mu     sync.Mutex
	groups map[groupID]*group
	// busyKeys are the idempotency keys of the requests in progress.
	busyKeys map[clientKey]bool
	isClosed bool
}

// groupID is what the members of a group have in common.
type groupID struct {
	principal string
	// resources are in order, with commas between them. identities are their databases.
	resources, identities string
	isolation             gavelv1.Isolation
}

type clientKey struct{ principal, key string }

// New returns a Runner for the writable databases at which this process runs SQL. It does not
// connect. longestTimeout is the coordinator's limit for a transaction, or 0.
func New(c server.Coordinator, opened []resource.Opened, longestTimeout time.Duration) *Runner {
	r := &Runner{coordinator: c, resources: map[string]resource.Opened{},
		timeout: min(maxTimeout, cmp.Or(longestTimeout, maxTimeout)),
		groups:  map[groupID]*group{}, busyKeys: map[clientKey]bool{}}
	for _, o := range opened {
		if o.SQL != nil && !o.Target.ReadOnly {
			r.resources[o.Name] = o
		}
	}
	return r
}

// Run implements server.GroupRunner.
func (r *Runner) Run(
	ctx context.Context, request *gavelv1.ExecuteTransactionRequest, begin txn.BeginRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	caller := coordinator.CallerOf(ctx)
	id, err := r.identifyGroup(ctx, request, begin)
	if err != nil {
		return nil, err
	}
	g, leave, err := r.enter(id, clientKey{caller.Name, begin.Key}, proto.Size(request))
	if err != nil {
		return nil, err
	}
	defer leave()
	g.caller.Store(&caller)
	m := &member{group: g, begin: begin}
	defer m.releaseResults()
	if err := m.queue(request); err != nil {
		return nil, err
	}
	waitCtx, cancel := context.WithTimeout(ctx, cmp.Or(begin.Timeout, txn.DefaultTimeout))
	defer cancel()
	err = g.Do(waitCtx, &m.Member)
	if errors.Is(err, pgxtx.ErrDuplicate) {
		return m.answerRepetition(waitCtx)
	}
	response, answerErr := m.answer(ctx, r, err)
	if txn.ReasonOf(answerErr) == txn.ReasonGroup {
		reportGroupFailure(ctx, r.coordinator, err)
	}
	return response, answerErr
}

// identifyGroup refuses a request that no group can take.
func (r *Runner) identifyGroup(
	ctx context.Context, request *gavelv1.ExecuteTransactionRequest, begin txn.BeginRequest,
) (groupID, error) {
	names := slices.Sorted(slices.Values(begin.Resources))
	id := groupID{principal: coordinator.CallerOf(ctx).Name, resources: strings.Join(names, ","),
		isolation: request.GetIsolation()}
	if id.isolation > gavelv1.Isolation_ISOLATION_READ_COMMITTED {
		return id, txn.Refusef(txn.ReasonInvalid, "isolation", "must be READ_COMMITTED in a group")
	}
	for _, name := range names {
		o, ok := r.resources[name]
		if !ok {
			return id, txn.Refusef(txn.ReasonInvalid, "group", "must not be set for resource %s, "+
				"which is read-only or has a sidecar", name)
		}
		identity := o.Identity()
		if identity.IsZero() {
			return id, r.explainUnseen(ctx, name)
		}
		id.identities += identity.String() + ","
	}
	return id, nil
}

// explainUnseen is the refusal for a database that this process has not reached. That of a standby
// names the owner.
func (r *Runner) explainUnseen(ctx context.Context, name string) error {
	_, err := r.coordinator.List(ctx, txn.ListRequest{Limit: 1})
	if refusal, ok := errors.AsType[*txn.Refusal](err); ok {
		return refusal
	}
	return txn.Refusef(txn.ReasonNotReady, "", "resource %s has not answered yet", name)
}

// enter counts a request of so many bytes, and returns its group.
func (r *Runner) enter(id groupID, key clientKey, size int) (_ *group, leave func(), _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return nil, nil, txn.Refusef(txn.ReasonShutdown, "", "the coordinator is stopping")
	}
	if r.busyKeys[key] {
		// The repetition could fail, and the first request commit afterwards.
		return nil, nil, txn.Refusef(txn.ReasonKeyBusy, "idempotency_key",
			"another request with this key is in progress")
	}
	g, err := r.findOrOpen(id)
	if err != nil {
		return nil, nil, err
	}
	if g.bytes+size > maxBytes {
		return nil, nil, txn.Refusef(txn.ReasonOverloaded, "", "the requests that wait for a "+
			"group must have at most %d bytes", maxBytes)
	}
	g.bytes, g.lastUsed = g.bytes+size, time.Now()
	if key.key != "" {
		r.busyKeys[key] = true
	}
	return g, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		g.bytes -= size
		delete(r.busyKeys, key)
	}, nil
}

// findOrOpen replaces the group that has been idle for longest, if there are too many. The caller
// holds the mutex.
func (r *Runner) findOrOpen(id groupID) (*group, error) {
	if g := r.groups[id]; g != nil {
		return g, nil
	}
	rivals := slices.Collect(maps.Values(r.groups))
	own := slices.DeleteFunc(slices.Clone(rivals),
		func(g *group) bool { return g.id.principal != id.principal })
	hasItsShare := id.principal != "" && len(own) == maxGroupsOfClient
	if hasItsShare {
		rivals = own
	}
	if hasItsShare || len(rivals) == maxGroups {
		idle := slices.DeleteFunc(rivals, func(g *group) bool { return g.bytes > 0 })
		if len(idle) == 0 {
			return nil, txn.Refusef(txn.ReasonOverloaded, "", "a client must use at most %d "+
				"groups at a time, one for each set of resources, and all clients %d",
				maxGroupsOfClient, maxGroups)
		}
		oldest := slices.MinFunc(idle,
			func(a, b *group) int { return a.lastUsed.Compare(b.lastUsed) })
		delete(r.groups, oldest.id)
		r.closing.Go(oldest.close)
	}
	g, err := r.openGroup(id)
	if err != nil {
		return nil, txn.Refusef(txn.ReasonNotReady, "", "no group can be opened: %v", err)
	}
	r.groups[id] = g
	return g, nil
}

// Close refuses further requests, and returns when all connections have ended.
func (r *Runner) Close() {
	r.mu.Lock()
	r.isClosed = true
	for _, g := range r.groups {
		r.closing.Go(g.close)
	}
	clear(r.groups)
	r.mu.Unlock()
	r.closing.Wait()
}
