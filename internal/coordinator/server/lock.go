package server

import (
	"cmp"
	"context"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// LockService is the name of the service for named locks in gRPC.
const LockService = "gavel.v1.LockService"

// Locker is a Coordinator with named locks. It is safe for concurrent use.
type Locker interface {
	// AcquireLock waits for a lock. The grant is durable when it returns nil.
	AcquireLock(context.Context, txn.LockRequest) (txn.Lock, error)
	// RenewLock restarts the lease of a lock.
	RenewLock(context.Context, txn.LockRequest) (txn.Lock, error)
	// ReleaseLock releases a lock. The release is durable if the error is nil.
	ReleaseLock(context.Context, txn.LockRequest) error
	// Locks lists the held locks, ordered by name.
	Locks(ctx context.Context, prefix, after string, limit int) ([]txn.Lock, error)
}

// Locks implements LockService.
type Locks struct {
	gavelv1.UnimplementedLockServiceServer

	coordinator Locker
	// listings is the semaphore for list requests, shared with the Server.
	listings chan struct{}
}

// Locks returns the LockService for the coordinator, or nil if the coordinator is not a [Locker].
func (s *Server) Locks() *Locks {
	if c, ok := s.coordinator.(Locker); ok {
		return &Locks{coordinator: c, listings: s.listings}
	}
	return nil
}

// AcquireLock implements the service.
func (l *Locks) AcquireLock(
	ctx context.Context, r *gavelv1.AcquireLockRequest,
) (*gavelv1.AcquireLockResponse, error) {
	req := txn.LockRequest{Name: r.GetName(), Session: r.GetSession(), Label: r.GetLabel()}
	var err error
	if r.GetTransactionId() != "" {
		if req.ID, err = parseID(r.GetTransactionId()); err != nil {
			return nil, wire.Status(err)
		}
	}
	if req.Wait, err = parseDuration("wait", r.GetWait(), txn.MaxLockWait); err != nil {
		return nil, wire.Status(err)
	}
	if req.TTL, err = parseTTL(r.GetTtl()); err != nil {
		return nil, wire.Status(err)
	}
	lock, err := l.coordinator.AcquireLock(ctx, req)
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.AcquireLockResponse{Lock: wire.EncodeLock(lock)}, nil
}

// RenewLock implements the service.
func (l *Locks) RenewLock(
	ctx context.Context, r *gavelv1.RenewLockRequest,
) (*gavelv1.RenewLockResponse, error) {
	req, err := parseHeldLock(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	if req.TTL, err = parseTTL(r.GetTtl()); err != nil {
		return nil, wire.Status(err)
	}
	lock, err := l.coordinator.RenewLock(ctx, req)
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.RenewLockResponse{Lock: wire.EncodeLock(lock)}, nil
}

// ReleaseLock implements the service.
func (l *Locks) ReleaseLock(
	ctx context.Context, r *gavelv1.ReleaseLockRequest,
) (*gavelv1.ReleaseLockResponse, error) {
	req, err := parseHeldLock(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	if err := l.coordinator.ReleaseLock(ctx, req); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ReleaseLockResponse{}, nil
}

// ListLocks implements the service.
func (l *Locks) ListLocks(
	ctx context.Context, r *gavelv1.ListLocksRequest,
) (*gavelv1.ListLocksResponse, error) {
	limit := int(r.GetPageSize())
	switch {
	case limit < 0 || limit > txn.MaxListLimit:
		return nil, wire.Status(invalidField("page_size", "must be between 0 and %d (got %d)",
			txn.MaxListLimit, limit))
	case len(r.GetPrefix()) > txn.MaxLockNameLen:
		return nil, wire.Status(tooLong("prefix", len(r.GetPrefix()), txn.MaxLockNameLen))
	}
	select {
	case l.listings <- struct{}{}:
		defer func() { <-l.listings }()
	case <-ctx.Done():
		return nil, wire.Status(ctx.Err())
	}
	limit = cmp.Or(limit, txn.DefaultListLimit)
	locks, err := l.coordinator.Locks(ctx, r.GetPrefix(), r.GetPageToken(), limit)
	if err != nil {
		return nil, wire.Status(err)
	}
	answer := &gavelv1.ListLocksResponse{}
	for _, lock := range locks {
		answer.Locks = append(answer.Locks, wire.EncodeLock(lock))
	}
	if len(locks) == limit {
		answer.NextPageToken = locks[limit-1].Name
	}
	return answer, nil
}

// parseHeldLock validates a request that refers to a lock that a session holds.
func parseHeldLock(r interface {
	GetName() string
	GetSession() string
	GetToken() uint64
}) (txn.LockRequest, error) {
	if r.GetToken() > math.MaxInt64 {
		return txn.LockRequest{}, invalidField("token", "must be that of a lock (got %d)",
			r.GetToken())
	}
	return txn.LockRequest{Name: r.GetName(), Session: r.GetSession(), Token: r.GetToken()}, nil
}

// parseTTL returns 0, meaning the default, for a missing duration. It rejects an explicit zero.
func parseTTL(d *durationpb.Duration) (ttl time.Duration, err error) {
	if ttl, err = parseDuration("ttl", d, txn.MaxLockTTL); err == nil && d != nil && ttl == 0 {
		err = invalidField("ttl", "must be between %v and %v (got 0s)", txn.MinLockTTL,
			txn.MaxLockTTL)
	}
	return ttl, err
}
