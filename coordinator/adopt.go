package coordinator

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Init creates a new, empty log in dir and returns its identity. It refuses a directory that holds
// a log. The log is durable when Init returns.
func Init(fs vfs.FS, dir string) (txn.LogID, error) {
	id, err := txn.NewLogID()
	if err != nil {
		return 0, err
	}
	return id, txlog.Init(fs, dir, id, txlog.InitOptions{})
}

// Creator creates new logs at one location. etcdlog.Store implements it.
type Creator interface {
	// Create creates an empty log, which is durable when Create returns nil. The error wraps
	// [txlog.ErrExists] if the location is in use.
	Create(ctx context.Context, id txn.LogID, now time.Time) error
}

// InitIn is [Init] for a log that is not kept in a directory.
func InitIn(ctx context.Context, at Creator) (txn.LogID, error) {
	id, err := txn.NewLogID()
	if err != nil {
		return 0, err
	}
	return id, at.Create(ctx, id, time.Now())
}

// Replace creates an empty log to replace logs that are completely lost. Their decisions are
// unknown, so their prepared branches wait for an operator, as after [Adopt]. Replace rejects a
// location that is in use. The new log is durable when Replace returns its identity.
func Replace(ctx context.Context, at Site, lost ...txn.LogID) (txn.LogID, error) {
	id, err := txn.NewLogID()
	if err != nil {
		return 0, err
	}
	if err := at.Free(ctx, id, 0); err != nil {
		return 0, err
	}
	return id, at.Build(ctx, id, txlog.InitOptions{Snapshot: func(yield func(txlog.Record) bool) {
		if len(lost) > 0 && !yield(record.Encode(nil, adoptionRecord(ctx, protocol.NewState(id),
			fmt.Sprintf("log %v is lost", lost), id))) {
			return
		}
		for _, log := range lost {
			// If a coordinator still runs on the lost log, it keeps its resolver lock, because
			// epoch 1 is too low to fence it. Only a witness or gavel tx resolve stops that
			// coordinator.
			if !yield(record.Encode(nil, protocol.AdoptedRecord{Log: log, Epoch: 1})) {
				return
			}
		}
	}})
}

// Adopted is the result of [Adopt].
type Adopted struct {
	Old, New txn.LogID
	// Aside is the directory that now holds the old log's files.
	Aside string
	// Decisions is the number of unfinished commits that the new log has taken over.
	Decisions int
}

// Adopt gives the log in dir, usually a copy or a restored backup, its own identity. The new log
// takes over the resources and all unfinished decisions to commit, and the next coordinator
// finishes them. A missing record proves nothing, because the original may have decided after the
// copy was made. So branches of the old log without a decision are left alone, for an operator.
// Outcomes and idempotency keys of the old log stay with its files, in Aside.
//
// The first coordinator of the new log permanently fences the old log at its [Config.Witness].
//
// If Adopt is interrupted, call it again.
func Adopt(fs vfs.FS, dir string) (Adopted, error) {
	return AdoptIn(context.Background(), Directory{FS: fs, Dir: dir})
}

// AdoptIn is [Adopt] for a log at any location.
func AdoptIn(ctx context.Context, at Site) (Adopted, error) {
	// Do not move a damaged log. ErrNotALog is expected after an interrupted call.
	if _, _, err := ReadStateFrom(ctx, at); err != nil && !errors.Is(err, txlog.ErrNotALog) {
		return Adopted{}, err
	}
	aside, err := at.SetAside(ctx, "")
	if err != nil {
		return Adopted{}, err
	}
	state, info, err := ReadStateFrom(ctx, aside)
	if err != nil {
		return Adopted{}, fmt.Errorf("read the old log in %s: %w", aside.Name, err)
	}
	id, err := txn.NewLogID()
	if err != nil {
		return Adopted{}, err
	}
	initial := txlog.InitOptions{Snapshot: func(yield func(txlog.Record) bool) {
		for r := range encodeRecords(state.Inheritance(info.Tail)) {
			if !yield(r) {
				return
			}
		}
		yield(record.Encode(nil, adoptionRecord(ctx, state, "log "+info.ID.String(), id)))
	}}
	if err := at.Build(ctx, id, initial); err != nil {
		return Adopted{}, err
	}
	return Adopted{Old: info.ID, New: id, Aside: aside.Name,
		Decisions: len(state.OpenDecisions())}, nil
}

// adoptionRecord returns the audit record for the replacement of a log. The record continues the
// audit trail of the old log.
func adoptionRecord(
	ctx context.Context, old *protocol.State, before string, id txn.LogID,
) protocol.AuditRecord {
	by, _ := txn.OperatorOf(ctx)
	return old.NextAudit(txn.AuditEntry{Action: txn.AuditAdopt, Wall: time.Now().UnixNano(), By: by,
		Before: before, After: "log " + id.String()})
}

func encodeRecords(records iter.Seq[protocol.Record]) iter.Seq[txlog.Record] {
	return func(yield func(txlog.Record) bool) {
		for r := range records {
			if !yield(record.Encode(nil, r)) {
				return
			}
		}
	}
}
