package etcdlog

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// leaseVerifier is implemented by a KV that can distinguish a lease in use from a copied lease.
type leaseVerifier interface {
	// ReadIfRenewed waits for evidence that a running process renews the key's lease at this
	// server, and returns the key's value. It returns nil if the key is missing or expires. The
	// argument "writes" is a key range that only the lease's holder writes to, so a new key there
	// is also evidence.
	ReadIfRenewed(ctx context.Context, key string, writes Range) ([]byte, error)
}

// Owner returns the address and the epoch of the process that owns the log at this server, or zero
// values if there is none. It makes one attempt, which can take as long as a lease.
//
// Dial this address, and never [Tip.Address]. A copy of the server contains the address and the
// lease of the original's owner.
func (s Store) Owner(ctx context.Context) (address string, epoch txn.Epoch, err error) {
	// A Server checks its identity in ReadIfRenewed.
	if c := s.newClient(); c.server == nil {
		if h, err := s.readHead(ctx, c); err != nil || h.id.Cluster != c.cluster {
			return "", 0, err
		}
	}
	if s.Patience > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.Patience+leaseTTL)
		defer cancel()
	}
	value, err := s.readRenewedOwner(ctx)
	if err != nil || value == nil {
		return "", 0, err
	}
	var o owner
	if err := json.Unmarshal(value, &o); err != nil {
		return "", 0, corruptionError(keyspace(s.Prefix).aliveKey(), 0, err)
	}
	return o.Address, o.Epoch, nil
}

// readRenewedOwner returns the value of the alive key, or nil.
func (s Store) readRenewedOwner(ctx context.Context) ([]byte, error) {
	k := keyspace(s.Prefix)
	if v, canVerify := s.KV.(leaseVerifier); canVerify {
		return v.ReadIfRenewed(ctx, k.aliveKey(), Range{From: k.frameKey(0), To: k.framesEnd()})
	}
	return s.newClient().getValue(ctx, k.aliveKey(), 0)
}

// awaitRenewal reports whether an owner renews its lease at this server before ctx is done.
func (s Store) awaitRenewal(ctx context.Context, ownerValue []byte) bool {
	if _, canVerify := s.KV.(leaseVerifier); !canVerify {
		return true
	}
	for {
		// Await reads the same server in parallel, and returns its errors.
		if value, err := s.readRenewedOwner(ctx); err == nil && bytes.Equal(value, ownerValue) {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(maxBackoff):
		}
	}
}
