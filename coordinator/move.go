package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Moved is the result of [Move].
type Moved struct {
	Log   txn.LogID
	Epoch txn.Epoch
	// Aside is the location of the log's old files or keys, which are no longer needed.
	Aside string
	// Decisions is the number of unfinished commits.
	Decisions int
}

// ErrManyKeys is wrapped if a log has more idempotency keys than a log in etcd can hold.
var ErrManyKeys = fmt.Errorf("coordinator: the log has more than %d idempotency keys, and more "+
	"than that only fit into a directory or PostgreSQL", MaxKeysWithoutTables)

// TargetError wraps an error from the destination of a [Move].
type TargetError struct{ Err error }

// Error returns the message of the underlying error.
func (e *TargetError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *TargetError) Unwrap() error { return e.Err }

func wrapTargetError(err error) error {
	if err == nil {
		return nil
	}
	return &TargetError{err}
}

// Move moves a log to another location; name describes the destination to operators. The log keeps
// its id and content, and its epoch and position do not decrease. So prepared branches, idempotency
// keys and fences stay valid. No coordinator may use the log during the move.
//
//	1  read the log and check the destination   the log is at the source
//	2  set the log aside at the source          there is no log
//	3  build the log at the destination         the log is at the destination
//	4  record the completed move at the source
//
// If Move is interrupted, call it again to resume. Step 2 precedes step 3, so there are never two
// logs with the same id.
func Move(ctx context.Context, from, to Site, name string) (m Moved, err error) {
	if err := checkMovable(ctx, from, to); err != nil {
		return m, err
	}
	aside, err := from.SetAside(ctx, name)
	awayErr, finished := errors.AsType[*txlog.AwayError](err)
	if finished = finished && aside.Reader != nil; err != nil && !finished {
		return m, err
	}
	state, info, err := ReadStateFrom(ctx, aside)
	if err != nil {
		return m, fmt.Errorf("read the old log in %s: %w", aside.Name, err)
	}
	m = Moved{Log: info.ID, Epoch: info.Epoch, Aside: aside.Name,
		Decisions: len(state.OpenDecisions())}
	arrived, err := hasLog(ctx, to, info.ID)
	if err == nil && !arrived && finished {
		// The log was continued elsewhere, so the source's stale copy must not be restored.
		err = awayErr
	} else if err == nil && !arrived {
		err = buildAtTarget(ctx, to, aside, state, info)
	}
	if err != nil {
		return m, err
	}
	return m, aside.Done(ctx)
}

// checkMovable returns an error if a log cannot move, before anything is changed.
func checkMovable(ctx context.Context, from, to Site) error {
	state, info, err := ReadStateFrom(ctx, from)
	if errors.Is(err, txlog.ErrNotALog) || info.Copy {
		// SetAside resumes an interrupted move, and rejects all other cases.
		return nil
	}
	if err != nil {
		return err
	}
	first, err := initialContent(ctx, from, to, state)
	if err != nil {
		return err
	}
	size := int64(0)
	for r := range first.Snapshot {
		size += int64(len(r.Data))
	}
	if first.WriteKeys != nil {
		// Check the tables now. After SetAside, a corrupt table would leave no usable log.
		store := keyStoreAt(from, state.Log)
		for _, t := range state.Tables() {
			if err := keytable.Check(ctx, store, state.Log, t.Number, nil); err != nil {
				return err
			}
			size += keytable.Size(t.Keys)
		}
	}
	return wrapTargetError(to.Free(ctx, info.ID, size))
}

// hasLog reports whether an earlier Move has already built the log at the location.
func hasLog(ctx context.Context, at Reader, id txn.LogID) (bool, error) {
	info, err := at.Read(ctx, nil)
	if errors.Is(err, txlog.ErrNotALog) {
		return false, nil
	}
	return err == nil && info.ID == id && !info.Copy, wrapTargetError(err)
}

func buildAtTarget(
	ctx context.Context, to Site, aside Aside, old *protocol.State, info txlog.Info,
) error {
	first, err := initialContent(ctx, aside.Reader, to, old)
	if err != nil {
		return err
	}
	if err := to.Free(ctx, info.ID, 0); err != nil {
		return wrapTargetError(err)
	}
	first.LSN, first.Epoch = info.Tail, info.Epoch
	return wrapTargetError(to.Build(ctx, info.ID, first))
}

// initialContent returns the content of the log at its destination. Key tables are copied if the
// destination supports them. Otherwise their keys become log records.
func initialContent(
	ctx context.Context, from, to Reader, state *protocol.State,
) (txlog.InitOptions, error) {
	first := txlog.InitOptions{Snapshot: encodeRecords(state.Records())}
	source, err := requireKeyStore(from, state)
	if err != nil || len(state.Tables()) == 0 {
		return first, err
	}
	if keyStoreAt(to, state.Log) == nil {
		keys, err := readTableKeys(ctx, source, state)
		first.Snapshot = encodeRecords(inlineTableKeys(state, keys))
		return first, err
	}
	first.WriteKeys = func(target keytable.Store) error {
		for _, t := range state.Tables() {
			if err := keytable.Copy(ctx, source, target, state.Log, t.Number); err != nil {
				return err
			}
		}
		return nil
	}
	return first, nil
}

// readTableKeys reads the retained keys that a log has in tables, oldest first.
func readTableKeys(
	ctx context.Context, from keytable.Store, state *protocol.State,
) ([]protocol.KeyRecord, error) {
	inMemory := state.Keys()
	for _, t := range state.Tables() {
		inMemory -= int(t.Keys)
	}
	youngest := map[[16]byte]protocol.KeyRecord{}
	for _, t := range state.Tables() {
		for e, err := range keytable.All(ctx, from, state.Log, t.Number) {
			if err != nil {
				return nil, err
			}
			if e.Seq < state.Low || e.Seq < youngest[e.Key].ID.Seq() {
				continue
			}
			k := protocol.KeyRecord{Key: protocol.Key{Hash: e.Key}, ID: txn.NewID(state.Log, e.Seq)}
			copy(k.Key.Body[:], e.Body[:])
			if youngest[e.Key] = k; inMemory+len(youngest) > MaxKeysWithoutTables {
				return nil, ErrManyKeys
			}
		}
	}
	return slices.SortedFunc(maps.Values(youngest), func(a, b protocol.KeyRecord) int {
		return cmp.Compare(a.ID.Seq(), b.ID.Seq())
	}), nil
}

// inlineTableKeys yields the records of s, with the table records replaced by keys.
func inlineTableKeys(s *protocol.State, keys []protocol.KeyRecord) iter.Seq[protocol.Record] {
	return func(yield func(protocol.Record) bool) {
		for r := range s.Records() {
			if _, table := r.(protocol.TableRecord); !table {
				if !yield(r) {
					return
				}
				continue
			}
			for _, k := range keys {
				if !yield(k) {
					return
				}
			}
			keys = nil
		}
	}
}
