package core

import (
	"iter"
	"log/slog"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// OpenKeys opens the idempotency key tables in dir. Each error concerns one table. Key lookups fail
// until those tables are available.
func OpenKeys(fsys vfs.FS, dir string, state *protocol.State) (*keytable.Tables, []error) {
	return keytable.Open(fsys, dir, state.Log, tableNumbers(state.Tables()))
}

// OpenKeysIn is like [OpenKeys] for tables in any store. It does not access the store.
func OpenKeysIn(store keytable.Store, state *protocol.State) *keytable.Tables {
	return keytable.New(store, state.Log, tableNumbers(state.Tables()))
}

func tableNumbers(tables []protocol.TableRecord) (all []uint64) {
	for _, t := range tables {
		all = append(all, t.Number)
	}
	return all
}

// Look looks up the key of a Begin in the tables, and sets b.Looked. It reads the disk. Call it
// before [Core.Request], and repeat both calls if the reply has LookAgain.
func Look(tables *keytable.Tables, log txn.LogID, b protocol.Begin) (protocol.Begin, error) {
	if tables == nil {
		return b, nil
	}
	return LookWith(tables.Find, log, b)
}

// LookWith is like [Look] with a custom lookup function, so a driver can add a timeout.
func LookWith(
	find func(key [16]byte) (*keytable.Entry, uint64, error), log txn.LogID, b protocol.Begin,
) (protocol.Begin, error) {
	if b.Request.Key == "" || !b.Request.ID.IsZero() {
		return b, nil
	}
	key := protocol.KeyOf(b.Request)
	e, newest, err := find(key.Hash)
	if err != nil {
		return b, err
	}
	b.Looked = protocol.Looked{Upto: newest}
	if e != nil {
		k := protocol.KeyRecord{Key: protocol.Key{Hash: e.Key}, ID: txn.NewID(log, e.Seq)}
		copy(k.Key.Body[:], e.Body[:])
		b.Looked.Found = k
	}
	return b, nil
}

// SnapshotWriter is the log that stores a snapshot.
type SnapshotWriter interface {
	Snapshot(lsn uint64, records iter.Seq[txlog.Record]) error
}

// Write makes the snapshot durable. It first writes the keys that the snapshot omits to a table.
func (s *Snapshot) Write(log SnapshotWriter, tables *keytable.Tables) error {
	if s.move != nil {
		err := tables.Add(s.move.Table.Number, tableEntries(s.move.Keys), s.move.Merged)
		if err != nil {
			return err
		}
	}
	if err := log.Snapshot(s.LSN, s.Records); err != nil || tables == nil {
		return err
	}
	return tables.Keep(s.tables, s.previousTables)
}

func tableEntries(keys []protocol.KeyRecord) []keytable.Entry {
	all := make([]keytable.Entry, len(keys))
	for i, k := range keys {
		all[i] = keytable.Entry{Key: k.Key.Hash, Seq: k.ID.Seq(),
			Body: [protocol.TableBody]byte(k.Key.Body[:])}
	}
	return all
}

// KeyStatus holds the number of retained idempotency keys and their limit.
type KeyStatus struct {
	Retained, Limit int
	// Err, if not nil, is the reason why some keys cannot be looked up.
	Err error
}

// High reports whether the retained keys have reached 80% of the limit.
func (k KeyStatus) High() bool { return k.Retained >= k.Limit/5*4 }

// Keys returns how many idempotency keys are retained.
func (c *Core) Keys() KeyStatus {
	return KeyStatus{Retained: c.machine.State().Keys(), Limit: c.cfg.Machine.MaxKeys}
}

// warnNearKeyLimit warns once at 80% of the key limit, and rearms below 75%.
func (c *Core) warnNearKeyLimit() {
	k := c.Keys()
	switch {
	case k.High() && !c.keyLimitWarned:
		c.keyLimitWarned = true
		c.logLine(slog.LevelWarn, "the log holds almost as many idempotency keys as it can; "+
			"beyond the limit, transactions with a key are refused",
			"retained", k.Retained, "limit", k.Limit)
	case k.Retained < k.Limit/4*3:
		c.keyLimitWarned = false
	}
}
