package remote

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/base/fence"
	"github.com/gavel-tx/gavel/txn"
)

// MaxLogs is the maximum number of logs whose fences a participant stores.
const MaxLogs = 1024

// saveInterval bounds how far the stored LSN lags while calls arrive.
const saveInterval = 10 * time.Second

// fenceStore keeps the highest fence of each log in a file; see [fence.Write].
//
// A new epoch is durable before its first call proceeds. Otherwise the participant could accept a
// replaced coordinator after a crash. An fsync per call would be too expensive, so a higher LSN is
// written only with the next epoch, every saveInterval, and on close. A crash can therefore lose up
// to saveInterval of LSN progress, and this participant would not detect a log restored to a point
// within that window. The other participants may still detect the restore. The coordinator also
// checks for branch names with sequence numbers that its log has not reached.
type fenceStore struct {
	path   string
	now    func() time.Time
	report func(error)

	mu    sync.Mutex
	seen  map[txn.LogID]txn.Fence
	saved time.Time
	dirty bool
}

// openFenceStore reads the file. A missing file yields an empty store. A damaged file is an error,
// because ignoring it would silently disable fencing.
func openFenceStore(path string, now func() time.Time, report func(error)) (*fenceStore, error) {
	if runtime.GOOS == "windows" {
		return nil, fmt.Errorf("participant/remote: %w: the fences in %s cannot be made durable "+
			"on Windows; run the participant on Linux", errors.ErrUnsupported, path)
	}
	m := &fenceStore{path: path, now: now, report: report, saved: now()}
	seen, err := fence.Read(path)
	if err != nil {
		return nil, fmt.Errorf("participant/remote: read fences: %w", err)
	}
	m.seen = seen
	return m, nil
}

// checkAndRecord validates a call's fence and records it. The call must be rejected after any
// error, including a failure to write the file.
func (m *fenceStore) checkAndRecord(f txn.Fence, hello bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	before, known := m.seen[f.Log]
	next, err := fence.Judge(before, f, hello)
	if err != nil {
		return err
	}
	if !known && len(m.seen) >= MaxLogs {
		return txn.Refusef(txn.ReasonOverloaded, "fence.log_id",
			"the participant already knows %d logs, which is the limit", MaxLogs)
	}
	m.seen[f.Log] = next
	if next.Epoch != before.Epoch {
		if err := m.save(); err != nil {
			m.revertFence(f.Log, before, known)
			return err
		}
		return nil
	}
	m.dirty = m.dirty || next.LSN != before.LSN
	m.saveLazily()
	return nil
}

// latestEpoch returns the newest recorded epoch of a log, or 0.
func (m *fenceStore) latestEpoch(log txn.LogID) txn.Epoch {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.seen[log].Epoch
}

// revertFence undoes an update that could not be saved, so the next call retries it.
func (m *fenceStore) revertFence(log txn.LogID, before txn.Fence, known bool) {
	if known {
		m.seen[log] = before
	} else {
		delete(m.seen, log)
	}
}

// saveLazily writes increased LSNs at most once per saveInterval. A failure is reported and retried
// later. It does not fail the current call, because blocking commits would not repair the file.
func (m *fenceStore) saveLazily() {
	if !m.dirty || m.now().Sub(m.saved) < saveInterval {
		return
	}
	if err := m.save(); err != nil {
		m.saved = m.now()
		m.report(err)
	}
}

// close saves pending updates.
func (m *fenceStore) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirty {
		return nil
	}
	return m.save()
}

func (m *fenceStore) save() error {
	if err := fence.Write(m.path, m.seen); err != nil {
		return fmt.Errorf("participant/remote: save fences: %w", err)
	}
	m.saved, m.dirty = m.now(), false
	return nil
}
