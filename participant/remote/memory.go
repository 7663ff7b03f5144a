package remote

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant/internal/fence"
	"github.com/gavel-tx/gavel/txn"
)

// MaxLogs bounds the logs that a participant remembers fences of.
const MaxLogs = 1024

// saveEvery bounds how old the durable LSN gets while calls come in.
const saveEvery = 10 * time.Second

// memory is the durable memory of fences, in a file of [fence.Write].
//
// An epoch that is new to a log is in the file before the call that brought it acts: otherwise a
// participant that crashed could let the deposed coordinator in again. A higher LSN within an
// epoch is written along with the next epoch, else every saveEvery, and at close, because an
// fsync per call would cost more than the call. What a crash can lose is thus at most saveEvery
// of LSN: a log that was restored to a point within these seconds would not be recognised here as
// having gone backwards. It still has to get past the other participants and past the
// coordinator's own check of names that its sequence numbers have not reached.
type memory struct {
	path   string
	now    func() time.Time
	report func(error)

	mu    sync.Mutex
	seen  map[txn.LogID]txn.Fence
	saved time.Time
	dirty bool
}

// openMemory reads the file. One that does not exist is an empty memory; a damaged one is an
// error, since forgetting fences silently would disarm them.
func openMemory(path string, now func() time.Time, report func(error)) (*memory, error) {
	if runtime.GOOS == "windows" {
		return nil, fmt.Errorf("participant/remote: %w: the fences in %s cannot be made durable "+
			"on Windows; run the participant on Linux", errors.ErrUnsupported, path)
	}
	m := &memory{path: path, now: now, report: report, saved: now()}
	seen, err := fence.Read(path)
	if err != nil {
		return nil, fmt.Errorf("participant/remote: read fences: %w", err)
	}
	m.seen = seen
	return m, nil
}

// admit decides about a call and remembers it. An error that is neither ErrFenced nor
// ErrRegression is about the file; nothing may be done then either.
func (m *memory) admit(f txn.Fence, hello bool) error {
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
			m.restore(f.Log, before, known)
			return err
		}
		return nil
	}
	m.dirty = m.dirty || next.LSN != before.LSN
	m.saveLazily()
	return nil
}

// epoch is the newest epoch of a log that was seen, or 0.
func (m *memory) epoch(log txn.LogID) txn.Epoch {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.seen[log].Epoch
}

// restore takes back what could not be made durable, so that the next call tries again.
func (m *memory) restore(log txn.LogID, before txn.Fence, known bool) {
	if known {
		m.seen[log] = before
	} else {
		delete(m.seen, log)
	}
}

// saveLazily writes grown LSNs now and then. A failure is reported and tried again later: the
// call that meets it has done nothing wrong, and keeping commits from going on would not make the
// file whole.
func (m *memory) saveLazily() {
	if !m.dirty || m.now().Sub(m.saved) < saveEvery {
		return
	}
	if err := m.save(); err != nil {
		m.saved = m.now()
		m.report(err)
	}
}

// close writes what is not durable yet.
func (m *memory) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirty {
		return nil
	}
	return m.save()
}

// save replaces the file.
func (m *memory) save() error {
	if err := fence.Write(m.path, m.seen); err != nil {
		return fmt.Errorf("participant/remote: save fences: %w", err)
	}
	m.saved, m.dirty = m.now(), false
	return nil
}
