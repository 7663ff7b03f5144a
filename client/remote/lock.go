package remote

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// AcquireLock waits up to r.Wait for a named lock; waiters are served in arrival order. The call is
// retried after a lost response or a failover. The caller keeps its queue position if it retries
// within 5 s, but not across a failover. On success the grant is durable. A *txn.Refusal means that
// the lock was not granted; LOCK_HELD names the holder. After any other error the caller may hold
// the lock: call again, or call ReleaseLock without a token.
func (c *Client) AcquireLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	req := &gavelv1.AcquireLockRequest{Name: r.Name, Session: r.Session, Label: r.Label,
		Ttl: optionalDuration(r.TTL)}
	if !r.ID.IsZero() {
		req.TransactionId = r.ID.String()
	}
	end := time.Now().Add(r.Wait)
	return c.callForLock(ctx, "acquire", r, r.Wait, func(
		ctx context.Context,
	) (*gavelv1.Lock, error) {
		if r.Wait != 0 {
			req.Wait = durationpb.New(min(r.Wait, max(0, time.Until(end))))
		}
		resp, err := c.locks.AcquireLock(ctx, req)
		return resp.GetLock(), err
	})
}

// RenewLock restarts a lock's lease. It fails with LOCK_LOST if the session no longer holds the
// lock.
func (c *Client) RenewLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return c.callForLock(ctx, "renew", r, 0, func(ctx context.Context) (*gavelv1.Lock, error) {
		resp, err := c.locks.RenewLock(ctx, &gavelv1.RenewLockRequest{Name: r.Name,
			Session: r.Session, Token: r.Token, Ttl: optionalDuration(r.TTL)})
		return resp.GetLock(), err
	})
}

// ReleaseLock gives a session's lock to the next waiter. Without r.Token it releases the session's
// grant or cancels its wait. The release is durable when it returns nil, and changes nothing if the
// session does not hold the lock.
func (c *Client) ReleaseLock(ctx context.Context, r txn.LockRequest) error {
	if !isValidUTF8([]string{r.Name, r.Session}) {
		return invalidUTF8Error(r)
	}
	err := c.retry(ctx, func(ctx context.Context) error {
		_, err := c.locks.ReleaseLock(ctx, &gavelv1.ReleaseLockRequest{Name: r.Name,
			Session: r.Session, Token: r.Token})
		return err
	})
	if err != nil {
		return fmt.Errorf("client/remote: release lock %q: %w", r.Name, err)
	}
	return nil
}

// callForLock makes a call that returns a lock. It retries for up to wait plus retryTimeout.
func (c *Client) callForLock(
	ctx context.Context, action string, r txn.LockRequest, wait time.Duration,
	call func(context.Context) (*gavelv1.Lock, error),
) (lock txn.Lock, err error) {
	if !isValidUTF8([]string{r.Name, r.Session, r.Label}) {
		return lock, invalidUTF8Error(r)
	}
	err = c.retryFor(ctx, c.retryTimeout+max(0, wait), func(ctx context.Context) error {
		resp, err := call(ctx)
		if err != nil {
			return err
		}
		if lock, err = wire.DecodeLock(resp); err != nil {
			return &invalidResponse{err}
		}
		if lock.Name != r.Name {
			return &invalidResponse{fmt.Errorf("the answer is about lock %.64q", lock.Name)}
		}
		return nil
	})
	if err != nil {
		return txn.Lock{}, fmt.Errorf("client/remote: %s lock %q: %w", action, r.Name, err)
	}
	return lock, nil
}

// Locks returns up to limit held locks, sorted by name. It lists only names that begin with prefix
// and are greater than after.
func (c *Client) Locks(
	ctx context.Context, prefix, after string, limit int,
) ([]txn.Lock, error) {
	return callAdmin(ctx, c.retry, "list locks", func(ctx context.Context) ([]txn.Lock, error) {
		resp, err := c.locks.ListLocks(ctx, &gavelv1.ListLocksRequest{Prefix: prefix,
			PageToken: after, PageSize: int32(min(limit, txn.MaxListLimit))})
		if err != nil {
			return nil, err
		}
		all := make([]txn.Lock, len(resp.GetLocks()))
		for i, l := range resp.GetLocks() {
			if all[i], err = wire.DecodeLock(l); err != nil {
				return nil, &invalidResponse{err}
			}
		}
		return all, nil
	})
}

// optionalDuration returns nil for zero, which selects the default.
func optionalDuration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

// invalidUTF8Error rejects strings that protobuf cannot encode, with the coordinator's error type.
func invalidUTF8Error(r txn.LockRequest) error {
	return txn.Refusef(txn.ReasonInvalid, "name", "name, session and label must be UTF-8 "+
		"(got %.64q, %.64q and %.64q)", r.Name, r.Session, r.Label)
}
