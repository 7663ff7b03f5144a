package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// outcome is how a branch ended.
type outcome byte

const (
	// outcomeNone means that no outcome is stored.
	outcomeNone      outcome = 0
	outcomeCommitted outcome = 'C'
	// outcomeRolledBack means that this store saw the branch end without effect.
	outcomeRolledBack outcome = 'R'
	// outcomeConflict means that a one-phase commit rolled back because of a conflict with another
	// branch. A retry of the transaction may succeed.
	outcomeConflict outcome = 'K'
	// outcomeRefused means that a rollback arrived for an unknown branch, so a late prepare votes
	// No. It proves nothing, because the branch's real outcome may have been evicted.
	outcomeRefused outcome = 'T'
)

// outcomeRecord is the stored outcome of a finished branch:
//
//	outcome (1) · xid of its prepare, or 0 (8) · history counter at its end (8) · unix ns (8)
type outcomeRecord struct {
	outcome    outcome
	xid        uint64
	position   uint64
	finishedAt time.Time
}

const outcomeRecordLen = 25

func (e outcomeRecord) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{byte(e.outcome)}, e.xid)
	b = binary.BigEndian.AppendUint64(b, e.position)
	return binary.BigEndian.AppendUint64(b, uint64(e.finishedAt.UnixNano()))
}

func decodeOutcomeRecord(b []byte) (outcomeRecord, error) {
	if len(b) != outcomeRecordLen {
		return outcomeRecord{}, errDamaged
	}
	e := outcomeRecord{
		outcome: outcome(b[0]), xid: binary.BigEndian.Uint64(b[1:]),
		position:   binary.BigEndian.Uint64(b[9:]),
		finishedAt: time.Unix(0, int64(binary.BigEndian.Uint64(b[17:]))),
	}
	switch e.outcome {
	case outcomeCommitted, outcomeRolledBack, outcomeConflict, outcomeRefused:
		return e, nil
	}
	return outcomeRecord{}, errDamaged
}

// loadOutcome returns the stored outcome of a branch, or the zero record.
func (v view) loadOutcome(name string) (outcomeRecord, error) {
	for _, bucket := range []string{"finished", "refused"} {
		if b := v.bucket(bucket).Get([]byte(name)); b != nil {
			e, err := decodeOutcomeRecord(b)
			if err != nil {
				return outcomeRecord{}, fmt.Errorf("finished branch %s: %w", name, err)
			}
			return e, nil
		}
	}
	return outcomeRecord{}, nil
}

// retention limits the outcomes that one bucket keeps.
type retention struct {
	bucket     string
	maxEntries int
	// cutoff, if not zero, is the time before which entries are expired.
	cutoff time.Time
}

// storeOutcome stores a branch's outcome and evicts the oldest entries beyond the retention limit.
// Eviction never breaks atomicity. An evicted finished branch is reported as Gone, which the
// coordinator shows as a hazard. A prepare that arrives after its rollback was evicted leaves an
// orphan, which the next sweep rolls back. Evicting a finished branch advances the horizon, so the
// missing outcome is not mistaken for proof of a rollback.
func (v view) storeOutcome(m retention, name string, e outcomeRecord) error {
	if err := v.deleteOutcome(m.bucket, name); err != nil {
		return err
	}
	if err := v.putCounted(m.bucket, name, e.encode()); err != nil {
		return err
	}
	order := v.bucket(m.bucket + "-order")
	if err := order.Put(orderKey(e.position), []byte(name)); err != nil {
		return err
	}
	for {
		k, value := order.Cursor().First()
		oldest := string(value)
		if k == nil || v.countEntries(m.bucket) <= m.maxEntries && !v.isExpired(m, oldest) {
			return nil
		}
		// Delete the index entry directly, or an entry without an outcome would stay the oldest.
		if err := order.Delete(bytes.Clone(k)); err != nil {
			return err
		}
		if err := v.evictOutcome(m.bucket, oldest); err != nil {
			return err
		}
	}
}

// evictOutcome removes an outcome and, for a finished branch, advances the horizon. An unparsable
// name could belong to any branch, so it advances the horizon of every log to the maximum.
func (v view) evictOutcome(bucket, name string) error {
	if bucket == "finished" {
		log, by := everyLog, horizon{forgotten: txn.MaxSeq}
		if n, err := txn.ParseName(name); err == nil {
			log, by = n.Log, horizon{dropped: n.Seq}
		}
		if err := v.advanceHorizon(log, by); err != nil {
			return err
		}
	}
	return v.deleteOutcome(bucket, name)
}

func (v view) isExpired(m retention, name string) bool {
	e, err := decodeOutcomeRecord(v.bucket(m.bucket).Get([]byte(name)))
	return err != nil || !m.cutoff.IsZero() && e.finishedAt.Before(m.cutoff)
}

// forgetFinished removes an outcome that the coordinator no longer needs. It still advances the
// horizon, so an unexpected inquiry returns Gone.
func (v view) forgetFinished(n txn.Name) error {
	if v.bucket("finished").Get([]byte(n.String())) == nil {
		return nil
	}
	if err := v.advanceHorizon(n.Log, horizon{forgotten: n.Seq}); err != nil {
		return err
	}
	return v.deleteOutcome("finished", n.String())
}

// deleteOutcome deletes an outcome and its index entry, if they exist.
func (v view) deleteOutcome(bucket, name string) error {
	b := v.bucket(bucket).Get([]byte(name))
	if b == nil {
		return nil
	}
	if e, err := decodeOutcomeRecord(b); err == nil {
		if err := v.bucket(bucket + "-order").Delete(orderKey(e.position)); err != nil {
			return err
		}
	}
	return v.deleteCounted(bucket, name)
}

func orderKey(at uint64) []byte { return binary.BigEndian.AppendUint64(nil, at) }
