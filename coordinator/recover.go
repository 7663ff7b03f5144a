package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Reader reads a log without owning it. etcdlog.Store implements it.
type Reader interface {
	// Read calls fn for each record that Open would replay, and changes nothing.
	Read(ctx context.Context, fn func(txlog.Entry) error) (txlog.Info, error)
}

// ReadStateFrom is [ReadState] for a log that is not kept in a directory.
func ReadStateFrom(ctx context.Context, r Reader) (*protocol.State, txlog.Info, error) {
	return replayState(func(fn func(txlog.Entry) error) (txlog.Info, error) {
		return r.Read(ctx, fn)
	})
}

// ReadState reads the state that a log holds. It takes no lock and changes nothing. It works on a
// copy of the directory, and while a coordinator is running; it may then miss the newest records.
func ReadState(fs vfs.FS, dir string) (*protocol.State, txlog.Info, error) {
	return replayState(func(fn func(txlog.Entry) error) (txlog.Info, error) {
		return txlog.Read(fs, dir, fn)
	})
}

func replayState(
	read func(func(txlog.Entry) error) (txlog.Info, error),
) (*protocol.State, txlog.Info, error) {
	state := protocol.NewState(0)
	info, err := read(func(e txlog.Entry) error { return applyEntry(state, e) })
	if err != nil {
		return nil, info, err
	}
	state.Log, state.Epoch = info.ID, max(state.Epoch, info.Epoch)
	return state, info, nil
}

// PlanRow is what recovery would do with one branch.
type PlanRow struct {
	Resource string
	Name     txn.Name
	Label    protocol.Label
	Verdict  protocol.Verdict
	Because  string
	Age      time.Duration
	Owner    string
}

// PlanRequest is the input of [Plan].
type PlanRequest struct {
	State *protocol.State
	// Running reports whether a coordinator is using the log. Branches without a record may then
	// belong to running transactions, and are left alone.
	Running bool
	// First is the lowest sequence number that the running coordinator has assigned. Defaults to
	// zero, which means unknown.
	First txn.Seq
	// Fence identifies the log and epoch for which the resources are called.
	Fence     txn.Fence
	Resources []Resource
	// RollBack has the same meaning as [Config.RollBack].
	RollBack []txn.LogID
	// Progress, if not nil, is called after each resource.
	Progress func(done, total int, resource string)
}

// Plan returns what recovery would do, and changes nothing. It compares every prepared branch of
// every resource with the log, and asks resources about every unfinished decision. The error names
// the resources that cannot be reached; the rows of the others are returned as well.
func Plan(ctx context.Context, p PlanRequest) ([]PlanRow, error) {
	var rows []PlanRow
	var errs []error
	marked := map[txn.ID]bool{}
	for i, r := range p.Resources {
		found, err := p.planResource(ctx, r, marked)
		if err != nil {
			errs = append(errs, fmt.Errorf("resource %s: %w", r.Name, err))
		}
		rows = append(rows, found...)
		if p.Progress != nil {
			p.Progress(i+1, len(p.Resources), r.Name)
		}
	}
	p.decideIntents(rows)
	for i := range rows {
		// A commit marker overrides presumed abort.
		if row := &rows[i]; row.Label == 'E' && marked[row.Name.ID()] {
			row.Label, row.Verdict = protocol.Judge(protocol.Facts{Says: protocol.SaysNever,
				Standing: txn.StandingPrepared})
			row.Because = row.Label.Because()
		}
	}
	return rows, errors.Join(errs...)
}

// planResource also adds the markers of the resource to marked.
func (p PlanRequest) planResource(
	ctx context.Context, r Resource, marked map[txn.ID]bool,
) ([]PlanRow, error) {
	known, ok := p.findRegistration(r.Name)
	l, err := r.Manager.List(ctx, p.Fence)
	if err != nil {
		return nil, fmt.Errorf("list: %w", err)
	}
	for _, id := range l.Markers {
		marked[id] = true
	}
	held := ok && (known.Identity != l.Identity || l.Position.Before(known.Position))
	listed := map[txn.Name]bool{}
	var rows []PlanRow
	for _, b := range l.Branches {
		listed[b.Name] = true
		rows = append(rows, p.planListedBranch(r.Name, l.Identity, b, held))
	}
	missing, err := p.planUnlisted(ctx, r, known.RM, listed)
	return append(rows, missing...), err
}

func (p PlanRequest) findRegistration(name string) (protocol.ResourceRecord, bool) {
	for _, r := range p.State.Resources() {
		if r.Name == name {
			return r, true
		}
	}
	return protocol.ResourceRecord{}, false
}

// planListedBranch returns the verdict on a listed branch.
func (p PlanRequest) planListedBranch(
	resource string, at txn.Identity, b participant.Listed, held bool,
) PlanRow {
	f := protocol.Facts{Standing: txn.StandingPrepared, Older: true}
	f.Says, f.Listed = p.State.Says(b.Name, at, p.State.High)
	if f.Says != protocol.SaysNothing || b.Name.Seq >= p.First {
		f.Says = p.adjustForRunning(f.Says)
	}
	f.Released = slices.Contains(p.RollBack, b.Name.Log)
	if !b.Ours {
		f.Standing, f.Blocked = txn.StandingForeign, b.Blocked != ""
	}
	if held {
		f.Standing = txn.StandingHeld
	}
	row := newPlanRow(resource, b.Name, f)
	row.Age, row.Owner, row.Because = b.Age, b.Owner, f.Because(b.Blocked)
	return row
}

// adjustForRunning accounts for a running coordinator. A transaction without a record or without a
// decision may still be in progress.
func (p PlanRequest) adjustForRunning(says protocol.Says) protocol.Says {
	switch says {
	case protocol.SaysNothing, protocol.SaysOnePhase, protocol.SaysIntent,
		protocol.SaysDelegate:
		if p.Running {
			return protocol.SaysLive
		}
	}
	return says
}

// decideIntents sets a common verdict for the branches of each transaction that has only an INTENT
// record (the parallel plan). The transaction commits if all its branches are prepared, and rolls
// back if any branch was never prepared.
func (p PlanRequest) decideIntents(rows []PlanRow) {
	for _, d := range p.State.OpenDecisions() {
		if d.Says() != protocol.SaysIntent || len(d.Heuristics) > 0 {
			continue
		}
		count := map[protocol.Label]int{}
		var mine []*PlanRow
		for i := range rows {
			if r := &rows[i]; r.Name.ID() == d.Commit.ID {
				count[r.Label]++
				mine = append(mine, r)
			}
		}
		verdict := protocol.VerdictLeave
		switch {
		case count['N'] > 0:
			verdict = protocol.VerdictRollback
		case count['M'] == len(d.Commit.Branches):
			verdict = protocol.VerdictCommit
		}
		for _, r := range mine {
			if r.Label == 'M' {
				r.Verdict = verdict
			}
		}
	}
}

// planUnlisted plans the branches of open decisions that the resource does not list.
func (p PlanRequest) planUnlisted(
	ctx context.Context,
	r Resource,
	rm protocol.RM,
	listed map[txn.Name]bool,
) ([]PlanRow, error) {
	var inquiries []participant.Branch
	var rows []PlanRow
	says := map[txn.Name]protocol.Says{}
	for _, d := range p.State.OpenDecisions() {
		if d.Kept != nil {
			rows = append(rows, planKeptHeuristics(r.Name, rm, d, listed)...)
			continue
		}
		for _, b := range d.Commit.Branches {
			name := txn.NameOf(d.Commit.ID, b.Branch)
			if b.RM != rm || listed[name] {
				continue
			}
			says[name] = p.adjustForRunning(d.Says())
			if says[name] == protocol.SaysLive || says[name] == protocol.SaysDelegate {
				// The coordinator has queried this branch, or must read its marker. Do not call
				// Inquire, which has a side effect: the resource may remember its answer.
				rows = append(rows, newPlanRow(r.Name, name, protocol.Facts{Says: says[name],
					Standing: txn.StandingGone}))
				continue
			}
			inquiries = append(inquiries, participant.Branch{Name: name, Evidence: b.Evidence})
		}
	}
	for len(inquiries) > 0 {
		n := 1
		for n < min(len(inquiries), participant.MaxBatch) &&
			inquiries[n].Name.Log == inquiries[0].Name.Log {
			n++
		}
		found, err := r.Manager.Inquire(ctx, p.fenceFor(inquiries[0].Name.Log), inquiries[:n])
		if err == nil && len(found) != n {
			err = fmt.Errorf("the resource returned %d answers for %d branches", len(found), n)
		}
		if err != nil {
			return rows, fmt.Errorf("inquire: %w", err)
		}
		for i, f := range found {
			row := newPlanRow(r.Name, inquiries[i].Name, protocol.Facts{
				Says: says[inquiries[i].Name], Standing: f.Standing, Listed: true,
				Never: protocol.NeverPrepared(inquiries[i].Evidence, f.Standing, f.Evidence)})
			if f.Standing == txn.StandingHeld {
				row.Because = cmp.Or(f.Reason, row.Because)
			}
			rows = append(rows, row)
		}
		inquiries = inquiries[n:]
	}
	return rows, nil
}

// planKeptHeuristics plans a resource's branches whose heuristic outcome is already in the log. It
// does not query the resource, which may have discarded the evidence by now.
func planKeptHeuristics(
	resource string, rm protocol.RM, d *protocol.Decided, listed map[txn.Name]bool,
) []PlanRow {
	var rows []PlanRow
	for _, b := range d.Kept {
		name := txn.NameOf(d.Commit.ID, b.Branch)
		f := protocol.Facts{Says: protocol.SaysCommit, Listed: true}
		switch b.State {
		case txn.BranchHeuristicRollback:
			f.Standing = txn.StandingRolledBack
		case txn.BranchHeuristicHazard:
			f.Standing = txn.StandingGone
		default:
			continue
		}
		if b.RM == rm && !listed[name] {
			rows = append(rows, newPlanRow(resource, name, f))
		}
	}
	return rows
}

func newPlanRow(resource string, name txn.Name, f protocol.Facts) PlanRow {
	label, verdict := protocol.Judge(f)
	return PlanRow{Resource: resource, Name: name, Label: label, Verdict: verdict,
		Because: label.Because()}
}

// fenceFor returns the fence to use in calls about the branches of log.
func (p PlanRequest) fenceFor(log txn.LogID) txn.Fence {
	for _, a := range p.State.Adopted() {
		if a.Log == log {
			return a.Fence(p.RollBack)
		}
	}
	return p.Fence
}

// UnsettledError is the error of [Coordinator.Settle] if its context ends first.
type UnsettledError struct {
	// Left maps each unsettled resource to the reason.
	Left map[string]string
	// Cause is the context's cancellation cause.
	Cause error
}

func (e *UnsettledError) Error() string {
	var left []string
	for _, name := range slices.Sorted(maps.Keys(e.Left)) {
		left = append(left, name+": "+e.Left[name])
	}
	return fmt.Sprintf("coordinator: unfinished transactions remain: %v: %v", left, e.Cause)
}

func (e *UnsettledError) Unwrap() error { return e.Cause }

// Settle waits until nothing is left that can be finished without manual action: every configured
// resource was listed, no listed branch is to be committed or rolled back, and no decision waits
// for a resource. If ctx ends first, the error is an [UnsettledError].
func (c *Coordinator) Settle(ctx context.Context) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	// The last query must not be cancelled, because the error reports its result.
	queryCtx := context.WithoutCancel(ctx)
	for {
		left, err := queryMachine(queryCtx, c, func(m *protocol.Machine) map[string]string {
			left := map[string]string{}
			for _, r := range c.registry.resources() {
				if why := m.Unsettled(r.Name); why != "" {
					left[r.Name] = why
				}
			}
			return left
		})
		if err != nil || len(left) == 0 {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return &UnsettledError{Left: left, Cause: context.Cause(ctx)}
		case <-c.loopDone:
			return c.stoppedError()
		}
	}
}

// Plan is [Plan] for this coordinator's own log and resources.
func (c *Coordinator) Plan(
	ctx context.Context,
	progress func(done, total int, resource string),
) ([]PlanRow, error) {
	type logView struct {
		state *protocol.State
		fence txn.Fence
		first txn.Seq
	}
	view, err := queryCore(ctx, c, func(k *core.Core) logView {
		return logView{k.Machine().State().Freeze(), k.Fence(), k.First()}
	})
	if err != nil {
		return nil, err
	}
	return Plan(ctx, PlanRequest{State: view.state, Running: true, First: view.first,
		Fence: view.fence, Resources: c.registry.resources(), RollBack: c.cfg.RollBack,
		Progress: progress})
}

// Unsynced returns how long the log has been waiting for a sync to complete. Several seconds mean
// that the disk has stalled, and no transaction can be decided.
func (c *Coordinator) Unsynced(ctx context.Context) (time.Duration, error) {
	return queryCore(ctx, c, func(k *core.Core) time.Duration {
		return time.Duration(k.Unsynced())
	})
}

// ResourceStatus is the state of a resource, for operators and metrics.
type ResourceStatus = core.ResourceStatus

// Resources returns the state of each configured resource.
func (c *Coordinator) Resources(ctx context.Context) ([]ResourceStatus, error) {
	return queryCore(ctx, c, (*core.Core).Resources)
}
