package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// KeyStatus is the number of retained idempotency keys, and their limit.
type KeyStatus = core.KeyStatus

// Keys returns how many idempotency keys are retained, and whether their tables are damaged.
func (c *Coordinator) Keys(ctx context.Context) (KeyStatus, error) {
	k, err := queryCore(ctx, c, (*core.Core).Keys)
	k.Err = c.keys.Fault()
	return k, err
}

// keyTenure is a [Tenure] that may support key tables. If it does, its log is a keyLog.
type keyTenure interface{ HasKeyStore() bool }

// keyLog is a [Log] with key tables. The store accepts writes only while this process owns the log.
type keyLog interface{ KeyStore() keytable.Store }

// keyReader is a [Reader] that also reads key tables. KeyStore returns nil if tables are
// unsupported.
type keyReader interface {
	KeyStore(txn.LogID) keytable.Store
}

// hasKeyTables reports whether the log's store supports idempotency key tables.
func (c Config) hasKeyTables() bool {
	t, ok := c.Tenure.(keyTenure)
	return c.Tenure == nil || ok && t.HasKeyStore()
}

// keyStoreAt returns the store of a log's key tables, or nil if the location does not support them.
func keyStoreAt(at Reader, log txn.LogID) keytable.Store {
	switch at := at.(type) {
	case Directory:
		return keytable.Dir{FS: at.FS, Path: at.Dir}
	case keyReader:
		return at.KeyStore(log)
	}
	return nil
}

// openKeyTables returns nil if key tables are unsupported. It does not call a remote store, so the
// duration of a takeover does not depend on the number of keys.
func (c *Coordinator) openKeyTables(state *protocol.State) *keytable.Tables {
	if !c.cfg.hasKeyTables() {
		return nil
	}
	if c.cfg.Tenure != nil {
		return core.OpenKeysIn(c.log.(keyLog).KeyStore(), state)
	}
	keys, faults := core.OpenKeys(c.cfg.FS, c.cfg.Dir, state)
	for _, err := range faults {
		c.logKeyFault(err)
	}
	return keys
}

func (c *Coordinator) logKeyFault(err error) {
	c.cfg.Logger.Error("transactions with an idempotency key are refused until the log's "+
		"table of keys is repaired", "err", err)
}

// preloadKeyIndexes reads the indexes of remote tables before a Begin needs them. If it fails, the
// next Begin with a key tries again.
func (c *Coordinator) preloadKeyIndexes(ctx context.Context) {
	if _, _, err := c.keys.FindContext(ctx, [16]byte{}); isKeyDamage(err) {
		c.logKeyFault(err)
	}
}

func isKeyDamage(err error) bool {
	_, ok := errors.AsType[*keytable.DamageError](err)
	return ok
}

// lookUpKey searches the tables for the idempotency key of b. CallTimeout limits a remote lookup.
func (c *Coordinator) lookUpKey(ctx context.Context, b protocol.Begin) (protocol.Begin, error) {
	if c.cfg.Tenure == nil || c.keys == nil {
		return core.Look(c.keys, c.log.ID(), b)
	}
	return core.LookWith(func(key [16]byte) (*keytable.Entry, uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, c.cfg.CallTimeout)
		defer cancel()
		return c.keys.FindContext(ctx, key)
	}, c.log.ID(), b)
}

// keyLookupError rejects a Begin after a failed lookup, because its key may already have been used.
func (c *Coordinator) keyLookupError(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, keytable.ErrStopped):
		return c.stoppedError()
	case c.cfg.Tenure == nil || isKeyDamage(err):
		return &txn.Refusal{Reason: txn.ReasonFailed, Field: "idempotency_key",
			Message: err.Error(),
			Effect:  "nothing was changed; transactions without a key continue"}
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", txn.ErrUnknown, context.Cause(ctx))
	}
	// The cause can contain the log's server and role, which clients must not see.
	c.cfg.Logger.Warn("an idempotency key could not be looked up", "err", err)
	return txn.Refusef(txn.ReasonLogUnreachable, "idempotency_key",
		"the log does not answer whether the key was used")
}

// VerifyKeys reads all idempotency key tables that a log references in full, and returns the
// missing or corrupt tables. It changes nothing, and can run alongside a coordinator. If progress
// is not nil, it is called repeatedly with the bytes read and the total.
func VerifyKeys(
	fsys vfs.FS, dir string, progress func(done, total int64),
) ([]*txlog.CorruptionError, error) {
	return VerifyKeysIn(context.Background(), Directory{FS: fsys, Dir: dir}, progress)
}

// VerifyKeysIn is [VerifyKeys] for a log at any location. An unreachable location is returned as an
// error, not as corruption.
func VerifyKeysIn(
	ctx context.Context, at Reader, progress func(done, total int64),
) ([]*txlog.CorruptionError, error) {
	state, _, err := ReadStateFrom(ctx, at)
	if err != nil {
		return nil, err
	}
	store, err := requireKeyStore(at, state)
	if err != nil {
		return nil, err
	}
	done, total := int64(0), int64(0)
	for _, t := range state.Tables() {
		total += keytable.Size(t.Keys)
	}
	read := func(n int) {
		if done = min(done+int64(n), total); progress != nil {
			progress(done, total)
		}
	}
	var faults []*txlog.CorruptionError
	for _, t := range state.Tables() {
		err := keytable.Check(ctx, store, state.Log, t.Number, read)
		damage, ok := errors.AsType[*keytable.DamageError](err)
		switch {
		case err == nil:
		case !ok:
			return faults, err
		case !referencesTable(ctx, at, t.Number):
			// A coordinator has merged or removed the table in the meantime.
		default:
			faults = append(faults, &txlog.CorruptionError{File: damage.File,
				Offset: damage.Offset, Err: damage.Err})
		}
	}
	return faults, nil
}

// requireKeyStore is like keyStoreAt, but fails if the log references tables and has no store.
func requireKeyStore(at Reader, state *protocol.State) (keytable.Store, error) {
	store := keyStoreAt(at, state.Log)
	if n := len(state.Tables()); n > 0 && store == nil {
		return nil, fmt.Errorf("%w (got %d files)", ErrKeyTables, n)
	}
	return store, nil
}

// referencesTable reports whether the log still references a table. It is true on a read error.
func referencesTable(ctx context.Context, at Reader, table uint64) bool {
	state, _, err := ReadStateFrom(ctx, at)
	return err != nil || slices.ContainsFunc(state.Tables(), func(t protocol.TableRecord) bool {
		return t.Number == table
	})
}
