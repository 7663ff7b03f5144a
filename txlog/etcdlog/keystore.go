package etcdlog

import (
	"context"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txn"
)

// keyServer is a [KV] that can store tables of idempotency keys.
type keyServer interface {
	// KeyStore returns the key tables of a log without calling the server. They are writable while
	// fence holds, and read-only if fence has no key. For patience, see [Store.Patience].
	KeyStore(log txn.LogID, fence Cond, patience time.Duration) keytable.Store
}

func keyStoreOf(kv KV, log txn.LogID, fence Cond, patience time.Duration) keytable.Store {
	if server, ok := kv.(keyServer); ok {
		return server.KeyStore(log, fence, patience)
	}
	return nil
}

// KeyStore returns read-only access to the log's idempotency key tables. It returns nil for etcd,
// which has no room for them.
func (s Store) KeyStore(log txn.LogID) keytable.Store {
	return keyStoreOf(s.KV, log, Cond{}, s.Patience)
}

// KeyStore is [Store.KeyStore] with write access, which lasts until the log changes its owner.
func (l *Log) KeyStore() keytable.Store {
	return keyStoreOf(l.c.kv, l.id.Log, Cond{Key: l.keys.ownerKey(), Value: l.ownerValue}, 0)
}

// writeKeys removes the tables that an earlier attempt or an earlier log has left, and calls write.
func (b *builder) writeKeys(
	ctx context.Context, log txn.LogID, write func(keytable.Store) error,
) error {
	if write == nil {
		return nil
	}
	fence := Cond{Key: keyspace(b.s.Prefix).ownerKey(), Value: b.ownerValue}
	store := keyStoreOf(b.s.KV, log, fence, b.s.Patience)
	if store == nil {
		return fmt.Errorf("etcdlog: %s has no room for tables of keys", b.c.serverName())
	}
	if err := store.Keep(ctx, nil); err != nil {
		return err
	}
	return write(store)
}
