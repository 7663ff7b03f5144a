package kv

import (
	"encoding/binary"
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// horizon marks the sequences of a log up to which stored outcomes may have been removed.
type horizon struct {
	// dropped is the highest sequence whose outcome was evicted by the retention limit.
	dropped txn.Seq
	// forgotten is the highest sequence whose outcome was removed by Forget.
	forgotten txn.Seq
}

// coversSeq reports whether all outcomes with this sequence are still stored.
func (h horizon) coversSeq(seq txn.Seq) bool { return seq > h.dropped && seq > h.forgotten }

const horizonLen = 16

// everyLog is a reserved log ID whose horizon applies to all logs.
const everyLog txn.LogID = 0

// horizonOf returns the maximum of the log's own horizon and the horizon of everyLog.
func (v view) horizonOf(log txn.LogID) (horizon, error) {
	own, err := v.horizonEntry(log)
	if err != nil {
		return horizon{}, err
	}
	all, err := v.horizonEntry(everyLog)
	return horizon{
		dropped: max(own.dropped, all.dropped), forgotten: max(own.forgotten, all.forgotten),
	}, err
}

func (v view) horizonEntry(log txn.LogID) (horizon, error) {
	b := v.bucket("horizon").Get(horizonKey(log))
	switch len(b) {
	case 0:
		return horizon{}, nil
	case horizonLen:
		return decodeHorizon(b), nil
	}
	return horizon{}, fmt.Errorf("the horizon of log %s: %w", log, errDamaged)
}

// advanceHorizon raises a log's horizon. It must run in the transaction that removes the outcomes.
// Otherwise, after a crash, a removed outcome could look like a branch that never committed.
func (v view) advanceHorizon(log txn.LogID, by horizon) error {
	now, err := v.horizonEntry(log)
	if err != nil {
		return err
	}
	by.dropped, by.forgotten = max(by.dropped, now.dropped), max(by.forgotten, now.forgotten)
	if by == now {
		return nil
	}
	return v.bucket("horizon").Put(horizonKey(log), by.encode())
}

func horizonKey(log txn.LogID) []byte { return binary.BigEndian.AppendUint64(nil, uint64(log)) }

func (h horizon) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(h.dropped))
	return binary.BigEndian.AppendUint64(b, uint64(h.forgotten))
}

func decodeHorizon(b []byte) horizon {
	return horizon{
		dropped:   txn.Seq(binary.BigEndian.Uint64(b)),
		forgotten: txn.Seq(binary.BigEndian.Uint64(b[8:])),
	}
}
