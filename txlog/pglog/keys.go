package pglog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// keyStore keeps the tables of idempotency keys of one log, in the format of package keytable. A
// table is written once, has about 240 keys in each row, and is stored alone in a reusable SQL
// table, called a slot:
//
//	gavel.log_keys          a row for each slot: the table that is there, and the id of that write
//	gavel.log_keys_<slot>   its rows
//
// A table is removed by TRUNCATE, which frees the space at once, even while an old transaction is
// prepared. The slot is then used again, because DROP TABLE could make a pg_dump fail.
//
// No call locks the head row, and none uses the sessions that appends use. Four rules replace rule
// P1 in doc.go:
//
//	K1  Each call first checks the owner's fence. If that holds, all earlier calls of this process
//	    came before the next takeover, although this call may commit after the takeover.
//	K2  So a call only acts on ids that earlier calls have returned. A removal that arrives late
//	    cannot hit a table of a later call, or of a later owner.
//	K3  Of several tables with one number, the complete table with the highest id is used. Ids
//	    increase, so a delayed write cannot replace a newer write.
//	K4  Rows never change, and are read by their id. So any server that has them may answer,
//	    without K1, P4 and P7. Only a read that follows those rules can prove rows missing.
type keyStore struct {
	c       *Client
	log     txn.LogID
	fence   etcdlog.Cond
	timeout time.Duration

	mu sync.Mutex
	// known has the tables that were listed or written, by their numbers.
	known map[uint64]keySlot
}

// keySlot is a row of gavel.log_keys.
type keySlot struct {
	Slot        int32
	ID          int64
	Log, Number int64
	// Size is 0 until the table is complete.
	Size int64
}

// KeyStore gives package etcdlog storage for tables of idempotency keys.
func (k kv) KeyStore(log txn.LogID, fence etcdlog.Cond, patience time.Duration) keytable.Store {
	return &keyStore{c: k.c, log: log, fence: fence, timeout: patience,
		known: map[uint64]keySlot{}}
}

// HasKeyStore reports whether the log keeps older idempotency keys in rows, and not in memory. That
// is the case if the store comes from a [Client].
func (t Tenure) HasKeyStore() bool { return t.Store.KeyStore(0) != nil }

const (
	listKeysSQL = `SELECT slot, id, log, number, coalesce(size, 0) FROM gavel.log_keys
		WHERE name = $1 ORDER BY id DESC`
	beginKeysSQL  = `SELECT * FROM gavel.log_keys_begin($1, $2, $3)`
	writeKeysSQL  = `SELECT gavel.log_keys_write($1, $2, $3, $4)`
	finishKeysSQL = `UPDATE gavel.log_keys SET size = $2 WHERE id = $1`
	readKeysSQL   = `SELECT gavel.log_keys_read($1, $2, $3, $4)`
	removeKeysSQL = `SELECT gavel.log_keys_remove($1)`
)

// maxTransfer limits the bytes of one call, because the next append must wait for their WAL.
const maxTransfer = 32 * partSize

var (
	errKeysReadOnly = errors.New("pglog: only the owner of a log changes its tables of keys")
	errKeysRemoved  = errors.New("pglog: a table of keys was removed while it was being written")
)

// listSlots returns the slots of this log and of earlier logs with the same name, newest first.
func (k *keyStore) listSlots(ctx context.Context) ([]keySlot, error) {
	slots, err := callFenced(ctx, k, func(b *pgx.Batch, slots *[]keySlot) {
		b.Queue(listKeysSQL, k.c.cfg.Name).Query(func(rows pgx.Rows) (err error) {
			*slots, err = pgx.CollectRows(rows, pgx.RowToStructByPos[keySlot])
			return err
		})
	})
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range slots {
		_, isKnown := k.known[uint64(s.Number)]
		if !isKnown && s.Size > 0 && txn.LogID(s.Log) == k.log {
			k.known[uint64(s.Number)] = s
		}
	}
	return slots, err
}

func (k *keyStore) lookUp(number uint64) (keySlot, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s, ok := k.known[number]
	return s, ok
}

// Open implements keytable.Store. One query finds all tables.
func (k *keyStore) Open(ctx context.Context, number uint64) (keytable.Reader, error) {
	if _, ok := k.lookUp(number); !ok {
		if _, err := k.listSlots(ctx); err != nil {
			return nil, err
		}
	}
	s, ok := k.lookUp(number)
	if !ok {
		return nil, keytable.ErrMissing
	}
	return keyReader{k, s}, nil
}

// Write implements keytable.Store. The slot of an attempt that fails stays until the next Keep.
func (k *keyStore) Write(ctx context.Context, number uint64, content io.Reader) error {
	if k.fence.Key == "" {
		return errKeysReadOnly
	}
	s, err := callFenced(ctx, k, func(b *pgx.Batch, s *keySlot) {
		b.Queue(beginKeysSQL, k.c.cfg.Name, int64(k.log), int64(number)).
			QueryRow(func(row pgx.Row) error { return row.Scan(&s.Slot, &s.ID) })
	})
	if err != nil {
		return err
	}
	if s.Size, err = k.writeRows(ctx, s, content); err != nil {
		return err
	}
	isFinished, err := callFenced(ctx, k, func(b *pgx.Batch, hasRow *bool) {
		b.Queue(finishKeysSQL, s.ID, s.Size).Exec(noteRows(hasRow))
	})
	if err != nil {
		return err
	}
	if !isFinished {
		return errKeysRemoved
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.known[number] = s
	return nil
}

func (k *keyStore) writeRows(ctx context.Context, s keySlot, content io.Reader) (int64, error) {
	for size := int64(0); ; {
		// Each call has its own buffer, because it can outlive its caller.
		data, err := io.ReadAll(io.LimitReader(content, maxTransfer))
		if err != nil || len(data) == 0 {
			return size, err
		}
		part := int32(size / partSize)
		if _, err := callFenced(ctx, k, func(b *pgx.Batch, _ *struct{}) {
			b.Queue(writeKeysSQL, s.Slot, s.ID, part, data)
		}); err != nil {
			return size, err
		}
		size += int64(len(data))
	}
}

// Keep implements keytable.Store. It also removes what earlier logs with this name have left.
func (k *keyStore) Keep(ctx context.Context, numbers []uint64) error {
	if k.fence.Key == "" {
		return errKeysReadOnly
	}
	slots, err := k.listSlots(ctx)
	if err != nil {
		return err
	}
	k.mu.Lock()
	maps.DeleteFunc(k.known, func(n uint64, _ keySlot) bool { return !slices.Contains(numbers, n) })
	k.mu.Unlock()
	for _, s := range slots {
		if kept, _ := k.lookUp(uint64(s.Number)); kept.ID == s.ID {
			continue
		}
		_, err := callFenced(ctx, k, func(b *pgx.Batch, _ *struct{}) {
			b.Queue(removeKeysSQL, s.ID)
		})
		if err != nil && !errors.Is(err, errKeysLocked) {
			return fmt.Errorf("remove %s: %w", keytable.Name(uint64(s.Number)), err)
		}
	}
	return nil
}

// keyReader reads one version of a table, identified by its write id.
type keyReader struct {
	store *keyStore
	slot  keySlot
}

// Size implements keytable.Reader.
func (r keyReader) Size() int64 { return r.slot.Size }

// ReadAt implements keytable.Reader.
func (r keyReader) ReadAt(ctx context.Context, b []byte, off int64) error {
	for chunk := range slices.Chunk(b, maxTransfer) {
		data, err := r.readChunk(ctx, off, len(chunk))
		if err != nil {
			return err
		}
		if len(data) != len(chunk) {
			return keytable.ErrTruncated
		}
		off += int64(copy(chunk, data))
	}
	return nil
}

// readChunk first uses a session that writes no WAL. That session may be connected to a replaced
// primary, which lacks newer tables, so a short read is retried with the fence (K4).
func (r keyReader) readChunk(ctx context.Context, off int64, size int) ([]byte, error) {
	args := []any{r.slot.Slot, r.slot.ID, off, int32(size)}
	data, err := callWithRetry(ctx, r.store, r.store.c.keyReads,
		func(ctx context.Context, s *session) (data []byte, _ error) {
			err := s.QueryRow(ctx, readKeysSQL, args...).Scan(&data)
			return data, err
		})
	if err != nil || len(data) == size {
		return data, err
	}
	return callFenced(ctx, r.store, func(b *pgx.Batch, data *[]byte) {
		b.Queue(readKeysSQL, args...).QueryRow(func(row pgx.Row) error { return row.Scan(data) })
	})
}
