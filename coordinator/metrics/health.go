package metrics

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// healthTimeout limits how long Health waits for the coordinator.
	healthTimeout = 2 * time.Second
	// maxTransactions is how many of the oldest transactions Health examines.
	maxTransactions = 50
)

// logSource is a Source whose log can fail, or be on a server that does not answer.
type logSource interface {
	Err() error
	Reachable() bool
}

// listSource is a Source that also lists its transactions.
type listSource interface {
	List(context.Context, txn.ListRequest) ([]txn.Result, error)
}

// healthState is the state that Health keeps between calls.
type healthState struct {
	outboxes outboxCache
	blocking blockingCache

	// meterMu is separate from mu because the coordinator's loop takes it.
	meterMu sync.Mutex
	meter   health.Meter

	mu       sync.Mutex
	previous health.Report
	addFacts func(context.Context, *health.Facts)
}

func (h *healthState) useMeter(f func(*health.Meter, time.Time)) {
	h.meterMu.Lock()
	defer h.meterMu.Unlock()
	f(&h.meter, time.Now())
}

// AddFacts sets a function that adds process-level facts, such as certificates, before each health
// evaluation. The function may be called concurrently.
func (m *Metrics) AddFacts(f func(context.Context, *health.Facts)) {
	m.health.mu.Lock()
	defer m.health.mu.Unlock()
	m.health.addFacts = f
}

// Health returns the coordinator's health report within about two seconds. If no coordinator is
// being watched, the process is reported as a standby.
func (m *Metrics) Health() health.Report {
	ctx, cancel := context.WithTimeout(context.Background(), healthTimeout)
	defer cancel()
	h := m.health
	f := health.Facts{Role: health.RoleStandby}
	if source := m.source.Load(); source != nil && *source != nil {
		f.Role = health.RoleOwner
		if err := h.gatherFacts(ctx, *source, &f); err != nil && f.Log.Stopped == "" {
			f.Log.Stopped = "the coordinator does not answer: " + err.Error()
		}
		if s, ok := (*source).(outboxSource); ok {
			h.outboxes.addTopics(ctx, s, f.Resources, time.Now())
		}
	}
	h.useMeter(func(meter *health.Meter, now time.Time) {
		f.Now = now
		meter.FillFacts(&f)
	})
	h.mu.Lock()
	addFacts := h.addFacts
	h.mu.Unlock()
	if addFacts != nil {
		addFacts(ctx, &f)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.previous = health.Evaluate(f, h.previous)
	return h.previous
}

func (h *healthState) gatherFacts(ctx context.Context, source Source, f *health.Facts) error {
	if err := gatherLog(ctx, source, &f.Log); err != nil {
		return err
	}
	resources, err := source.Resources(ctx)
	if err != nil {
		return err
	}
	for _, r := range resources {
		f.Resources = append(f.Resources, resourceFacts(r))
	}
	if f.Running, err = source.Active(ctx); err != nil {
		return err
	}
	if s, ok := source.(heuristicSource); ok {
		if f.Heuristic, err = s.Heuristic(ctx); err != nil {
			return err
		}
	}
	if s, ok := source.(listSource); ok {
		if f.Transactions, err = listOldest(ctx, s, f.Heuristic); err != nil {
			return err
		}
	}
	if s, ok := source.(waitingSource); ok {
		h.blocking.addBlocking(ctx, s, resources, f.Resources)
	}
	return nil
}

func gatherLog(ctx context.Context, source Source, log *health.Log) error {
	if !source.Room() {
		log.Full = "the disk of the log, or the quota of its server, is used up"
	}
	if s, ok := source.(interface{ LogMissing() error }); ok {
		if err := s.LogMissing(); err != nil {
			log.Missing = err.Error()
		}
	}
	if s, ok := source.(logSource); ok {
		if err := s.Err(); err != nil {
			log.Stopped = "the log has stopped: " + err.Error()
		} else if !s.Reachable() {
			log.Stopped = "the log's server does not answer"
		}
	}
	if s, ok := source.(syncSource); ok {
		unsynced, err := s.Unsynced(ctx)
		if err != nil {
			return err
		}
		if unsynced >= Stalled && log.Stopped == "" {
			log.Stopped, log.StoppedFor = "the log's disk does not finish a sync", unsynced
		}
	}
	if s, ok := source.(keySource); ok {
		k, err := s.Keys(ctx)
		if err != nil {
			return err
		}
		if log.Keys, log.MaxKeys = k.Retained, k.Limit; k.Err != nil {
			log.KeyFault = k.Err.Error()
		}
	}
	return nil
}

// listOldest lists the oldest transactions. It searches for a heuristic transaction only if that
// list has none, because the search may scan all transactions.
func listOldest(ctx context.Context, s listSource, heuristic int) ([]txn.Result, error) {
	all, err := s.List(ctx, txn.ListRequest{Limit: maxTransactions})
	isHeuristic := func(t txn.Result) bool { return t.State == txn.StateHeuristic }
	if err != nil || heuristic == 0 || slices.ContainsFunc(all, isHeuristic) {
		return all, err
	}
	first, err := s.List(ctx, txn.ListRequest{Limit: 1, States: []txn.State{txn.StateHeuristic}})
	return append(all, first...), err
}

func resourceFacts(s coordinator.ResourceStatus) health.Resource {
	r := health.Resource{Name: s.Name, Mode: s.Mode, Up: s.Up, DownFor: s.DownFor,
		Prepared: s.Used, Limit: s.Limit, InDoubt: s.Overdue, Manual: s.Blocked + s.Undecided,
		ManualWhy: s.Why, Foreign: s.Foreign + s.Unknown, ForeignFor: s.ForeignFor,
		OtherLogs: s.DescribeOtherLogs(), Loss: s.Loss, Undecided: s.Undecided,
		Server: s.Connections.Server, ConnectionShortage: s.Connections.Shortage(),
		RecoveredFor: s.RecoveredFor, ManualID: s.FirstBlocked,
		CanHaveOutbox: s.Description.Kind == "postgres" && !s.Description.ReadOnly}
	if s.Overdue > 0 {
		r.Oldest = s.Oldest
	}
	if s.Err != nil {
		r.Problem, r.Fix, r.IsReplaced = s.Err.Error(), s.Fix, s.IsReplaced
	}
	if s.Undecided > 0 && s.Why == "" {
		r.ManualWhy = fmt.Sprintf("an adopted log has left them without a decision: %v", s.Leftover)
	}
	return r
}
