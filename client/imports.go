package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// importingBranch is implemented by branches that obey [OpenOptions.Imports].
type importingBranch interface {
	// ImportSnapshot begins the branch. After an error the branch can only roll back.
	ImportSnapshot(ctx context.Context, s txn.ExportedSnapshot) error
}

// maxImports limits the attempts of a serializable reader. An import fails if the coordinator has
// restarted, or has revoked the lease of a slow client.
const maxImports = 3

var errImport = errors.New("client: import the coordinator's snapshot")

// importPrefix opens read-only branches that show a prefix of the serial order.
func (t *transaction) importPrefix(ctx context.Context, sources []readSource) error {
	o := t.openOptions()
	o.Level, o.ReadOnly = RepeatableRead, true
	for try := 1; ; try++ {
		s, err := t.connectForImport(ctx, sources, o)
		if err == nil {
			err = s.importSnapshots(ctx, txn.SnapshotSerializableReadOnly)
		}
		if !errors.Is(err, errImport) || try == maxImports {
			return err
		}
		s.discard(ctx)
	}
}

// tryImport opens the branches of a writer on the coordinator's snapshots. It reports false if the
// client must open its own snapshots, which are equally good but cost more.
func (t *transaction) tryImport(ctx context.Context, sources []readSource) (bool, error) {
	level := map[Level]txn.SnapshotLevel{Strict: txn.SnapshotStrict,
		Serializable: txn.SnapshotSerializable}[t.settings.global.level]
	if _, ok := t.client.decider.(Isolator); !ok || level == 0 || len(sources) < 2 {
		return false, nil
	}
	if at := t.client.lastExportFailure.Load(); at != nil && time.Since(*at) < probeInterval {
		return false, nil
	}
	s, err := t.connectForImport(ctx, sources, t.openOptions())
	if err != nil {
		return false, err
	}
	limited, cancel := context.WithTimeout(ctx, min(fallbackTimeout,
		t.settings.effectiveTimeout()/2))
	defer cancel()
	if err := s.importSnapshots(limited, level); err != nil {
		if ctx.Err() == nil && !errors.Is(err, errImport) &&
			txn.ReasonOf(err) != txn.ReasonReadExpired {
			t.client.recordExportFailure(ctx, err)
		}
		s.discard(ctx)
		return false, nil
	}
	t.client.lastExportFailure.Store(nil)
	return true, nil
}

// recordExportFailure warns of the first failure in a series.
func (c *Client) recordExportFailure(ctx context.Context, err error) {
	if c.lastExportFailure.Swap(new(time.Now())) == nil {
		slog.WarnContext(ctx, "gavel: transactions open their own snapshots, which is slower",
			"cause", err)
	}
}

// connectForImport gets the connections first, so no lease lasts while a pool is exhausted.
func (t *transaction) connectForImport(
	ctx context.Context, sources []readSource, o OpenOptions,
) (*snapshotSet, error) {
	s := &snapshotSet{t: t}
	o.Imports = true
	for _, src := range sources {
		s.add(src, ReadOptions{OpenOptions: o})
	}
	return s, s.openConsistent(ctx)
}

func (s *snapshotSet) importSnapshots(ctx context.Context, level txn.SnapshotLevel) error {
	isolator, canImport := s.t.client.decider.(Isolator)
	request := txn.SnapshotRequest{Level: level, Timeout: s.t.settings.effectiveTimeout()}
	for _, snap := range s.all {
		_, ok := snap.branch.(importingBranch)
		canImport, request.Resources = canImport && ok, append(request.Resources, snap.resource)
	}
	if !canImport {
		return fmt.Errorf("%w: a serializable read needs pgxtx or sqltx, and a Decider that is "+
			"an Isolator", ErrNoSnapshot)
	}
	lease, err := isolator.OpenSnapshots(ctx, request)
	if err != nil {
		return err
	}
	// The function need not wait for the release.
	defer s.t.registrar.wg.Go(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), notifyTimeout)
		defer cancel()
		isolator.ReleaseSnapshots(ctx, lease.ID)
	})
	if len(lease.Snapshots) != len(s.all) {
		return fmt.Errorf("%w: got %d of %d", errImport, len(lease.Snapshots), len(s.all))
	}
	for i, snap := range s.all {
		snap.export = lease.Snapshots[i]
	}
	runParallel(s.all, func(snap *snapshot) {
		snap.importErr = snap.branch.(importingBranch).ImportSnapshot(ctx, snap.export)
	})
	for _, snap := range s.all {
		if snap.importErr != nil {
			return withResource(snap.resource, fmt.Errorf("%w of %s, whose pool must lead to the "+
				"primary: %w", errImport, snap.resource, snap.importErr))
		}
	}
	return nil
}

// discard rolls back the open branches before the function has run, so they can be opened again.
func (s *snapshotSet) discard(ctx context.Context) {
	s.t.mu.Lock()
	entries := s.t.mu.entries
	s.t.mu.entries = nil
	s.t.mu.Unlock()
	s.t.poolUser.Reset()
	rollBackBranches(ctx, entries)
}
