package core

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Config configures a Core.
type Config struct {
	Machine protocol.Config
	// Resources lists the resources that transactions may use. Names must be unique.
	Resources []Resource
	// Workers limits the concurrent calls per resource, not counting listings.
	Workers int
	// SweepEvery is the time from one listing of a resource to the next.
	SweepEvery protocol.Instant
	// SnapshotEvery is the log volume after which a snapshot is written, in bytes.
	SnapshotEvery int64
	// RollBack names adopted logs whose undecided branches are rolled back.
	RollBack []txn.LogID
	// Slow is the age at which a transaction is reported to operators as slow.
	Slow protocol.Instant
	// Rand provides the jitter for retries.
	Rand *rand.Rand
}

// Resource is the configuration of one resource manager.
type Resource struct {
	Name, Kind string
	// AcceptIdentity registers the responding database even if its identity has changed.
	AcceptIdentity bool
	// AcceptForeign registers the resource although branches of another log are prepared in it.
	AcceptForeign bool
	// Confirms and ListsLogs mean that the driver supports the calls Confirm and ListLogs.
	Confirms, ListsLogs bool
	// Pings means that the driver supports the call Ping.
	Pings bool
}

// Log is the Core's interface to an open transaction log. No method waits for the disk.
type Log interface {
	ID() txn.LogID
	Epoch() txn.Epoch
	// LSN is the end of the durable log.
	LSN() uint64
	Room() bool
	BytesSinceSnapshot() int64
	// MaxAppend returns the byte limit of one Append. Each record counts its size plus 5 bytes.
	MaxAppend() int
	Append(recs []txlog.Record, forced bool) (index uint64, err error)
}

// Confirmer is a Log that another process can take over while this process runs. Any other Log is
// owned for the lifetime of the process, for example through a directory lock.
type Confirmer interface {
	// Confirm reports whether this process owned the log at some moment after the call began. False
	// means that ownership is not proven yet. If the proof arrives later, the driver calls
	// [Core.Confirmed] with round, the number of this request.
	Confirm(round uint64) bool
}

// Exhaustible is a Log whose space other programs can exhaust, including the space that is reserved
// for decisions.
type Exhaustible interface {
	// Writable reports whether appends can become durable without the help of an operator.
	Writable() bool
}

// Core is one epoch of a coordinator. It is not safe for concurrent use: one driver owns it.
type Core struct {
	cfg     Config
	log     Log
	machine *protocol.Machine
	now     protocol.Instant
	out     Work

	queues    []*resourceQueue
	scheduler scheduler
	byName    map[string]*resourceQueue
	monitors  []*monitor
	// registering are the registrations that wait for their reply.
	registering map[protocol.ReqID]*monitor
	lastReq     protocol.ReqID
	lastCall    uint64
	lastQueueNo int
	// waiters are the Begins that wait for a resource, and waiterByReq indexes them by ReqID.
	waiters     waiterHeap
	waiterByReq map[protocol.ReqID]*waiter
	// slots has one pool for each server with a limit. slotsCountedAt is the time of the last
	// count, and nextSlotCount the earliest time of the next count.
	slots                         []*slotPool
	slotsCountedAt, nextSlotCount protocol.Instant
	// askingParts lists each transaction's processes that must request slots before PREPARE.
	askingParts map[txn.ID][]string
	draining    bool
	takeover    takeover
	// openRecord identifies the process and the start time of this epoch.
	openRecord protocol.OpenRecord
	// unsent are messages for resources that are not configured.
	unsent []protocol.Message
	// roundWaiters wait for a Confirm or ListLogs call; see rounds.go. confirmed marks running
	// transactions that passed Confirm.
	roundWaiters map[protocol.ReqID]*roundWaiter
	confirmed    map[txn.ID]bool
	// displayOnly are the pending Asks whose replies need no confirmation.
	displayOnly map[protocol.ReqID]bool

	timelines timelines
	appender  appender
	hasRoom   bool
	writable  bool
	snapshot  snapshotState
	failed    bool
	// keyLimitWarned: the warning about the limit of retained keys was logged.
	keyLimitWarned bool
}

// Work holds the effects that the driver must perform. The driver owns it.
type Work struct {
	// Calls go to resources. Call [Core.Answered] exactly once for each.
	Calls []*Call
	// Replies to requests.
	Replies []protocol.Reply
	Notes   []Note
	Lines   []Line
	// Snapshot, if not nil, must be written in the background. Then call [Core.Snapshotted].
	Snapshot *Snapshot
	// Failed, if not nil, means that a newer epoch has replaced this epoch. The driver must stop,
	// and must not roll anything back.
	Failed error
}

// Note is a note of the machine, with the name of its resource.
type Note struct {
	protocol.Note
	Resource string
	// Trace is the trace context of an ended transaction, or nil if the client sent none.
	Trace *txn.Trace
	// IsOwnRollback is set if a vote with [txn.BranchVote.IsOwnRollback] ended the transaction.
	IsOwnRollback bool
}

// Line is a line of the server log.
type Line struct {
	Level   slog.Level
	Message string
	// Attrs are alternating keys and values, as in slog.
	Attrs []any
}

// New creates the core of an epoch from the replayed state of the log.
func New(state *protocol.State, log Log, cfg Config, now protocol.Instant) *Core {
	c := &Core{
		cfg: cfg, log: log, now: now, byName: map[string]*resourceQueue{}, hasRoom: true,
		writable:    true,
		registering: map[protocol.ReqID]*monitor{}, waiterByReq: map[protocol.ReqID]*waiter{},
		askingParts: map[txn.ID][]string{}, roundWaiters: map[protocol.ReqID]*roundWaiter{},
		confirmed: map[txn.ID]bool{}, displayOnly: map[protocol.ReqID]bool{},
		snapshot:  snapshotState{lsn: log.LSN(), tables: slices.Clone(state.Tables())},
		takeover:  newTakeover(state, len(cfg.Resources), now),
		timelines: timelines{running: map[txn.ID]*timeline{}},
	}
	c.cfg.Machine = cfg.Machine.WithDefaults()
	_, c.cfg.Machine.Shared = log.(Confirmer)
	c.machine = protocol.New(state, c.cfg.Machine, now)
	c.machine.Release(cfg.RollBack)
	names := make([]string, len(cfg.Resources))
	for i, r := range cfg.Resources {
		names[i] = r.Name
	}
	c.machine.Configured(names)
	for _, r := range cfg.Resources {
		rq := newResourceQueue(c, r)
		c.queues = append(c.queues, rq)
		c.byName[r.Name] = rq
		c.monitors = append(c.monitors, rq.monitor)
	}
	return c
}

// Opened records in the log which process runs this epoch.
func (c *Core) Opened(r protocol.OpenRecord) {
	c.openRecord = r
	c.machine.Opened(r)
}

// Starter returns this process as an operator. Audit entries use it for changes that the
// configuration accepts, and for anonymous actions.
func (c *Core) Starter() txn.Operator {
	return txn.Operator{
		Principal: fmt.Sprintf("process %d on %s", c.openRecord.PID, c.openRecord.Host)}
}

// wallTime estimates the time in Unix nanoseconds, because the core reads no clock.
func (c *Core) wallTime() int64 { return c.openRecord.Wall + int64(c.now) }

// Machine returns the protocol state machine for inspection. The caller must not call Step.
func (c *Core) Machine() *protocol.Machine { return c.machine }

// Tick advances the clock to now, which must not go backwards.
func (c *Core) Tick(now protocol.Instant) {
	c.now = now
	c.machine.Step(protocol.Tick{Now: now})
	c.expireWaiters()
	c.maybeEndTakeover()
	c.warnNearKeyLimit()
	c.reportSlow()
	if !c.snapshot.running && c.machine.KeysToMove() {
		// Too many keys in memory can block all appends, so Persisted may never trigger a snapshot.
		c.maybeSnapshot(c.snapshot.lsn)
	}
	if room := c.log.Room(); room != c.hasRoom && !c.hasLogFailed() {
		c.hasRoom = room
		c.machine.Step(protocol.Room{Available: room})
		c.logLine(slog.LevelWarn, "free space on the log's disk crossed the limit for new "+
			"transactions",
			"has_room", room)
	}
	if l, ok := c.log.(Exhaustible); ok && l.Writable() != c.writable {
		c.writable = !c.writable
		c.machine.Step(protocol.Writable{Yes: c.writable})
	}
}

// hasLogFailed reports whether a shared log has failed, usually after a takeover. A failed log
// reports no room, but a "log full" error would keep clients from trying the next owner.
func (c *Core) hasLogFailed() bool {
	l, ok := c.log.(interface{ HasFailed() bool })
	return ok && l.HasFailed()
}

// Next returns the time at which the next Tick is needed, or zero. The driver should also tick
// periodically, because Tick checks disk space and retention.
func (c *Core) Next() protocol.Instant {
	if c.failed {
		return 0
	}
	next := c.machine.NextTimer()
	soonest := func(at protocol.Instant) {
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	if len(c.waiters) > 0 {
		soonest(c.waiters[0].deadline)
	}
	if !c.takeover.done {
		soonest(c.takeover.deadline)
	}
	soonest(c.scheduler.nextWakeup(c.now))
	return next
}

// Request submits an event that expects a reply, and returns the event with its new ReqID. The
// reply appears in a later Work. Request panics if the event type has no reply.
func (c *Core) Request(e protocol.Event) protocol.Event {
	c.lastReq++
	e = withReq(e, c.lastReq)
	switch r := e.(type) {
	case protocol.Begin:
		if len(r.Request.Attached) > 0 && !r.Request.ID.IsZero() {
			c.machine.Step(e) // The request enlists nothing, so a draining resource admits it.
			break
		}
		if r.Request.Preparing && !r.Request.ID.IsZero() {
			c.requestSlots(r)
			break
		}
		c.admitBegin(r, c.waitDeadline(r))
	case protocol.Commit:
		c.recordClientSteps(r.Request)
		c.clearAskingParts(r.Request.ID)
		if r.Request.Delegate != 0 {
			c.machine.ReleaseSlot(r.Request.ID, r.Request.Delegate)
		}
		c.machine.Step(e)
	case protocol.Ask:
		if r.ForDisplay {
			c.displayOnly[r.Req] = true
		}
		c.machine.Step(e)
	case protocol.StartRead:
		c.startRead(r)
	case protocol.CheckRead:
		c.checkRead(r)
	case protocol.StartHold, protocol.ConfirmHold:
		c.stepIfOnlyLog(e)
	default:
		c.machine.Step(e)
	}
	return e
}

// Cancel cancels the wait for a reply. Pass the event that Request returned.
func (c *Core) Cancel(of protocol.Event) {
	delete(c.roundWaiters, ReqOf(of))
	delete(c.displayOnly, ReqOf(of))
	if !c.removeWaiter(ReqOf(of)) {
		c.machine.Step(protocol.Cancel{Of: of})
	}
}

// Drain rejects new transactions from now on, including Begins that wait for a resource.
func (c *Core) Drain() {
	c.draining = true
	c.machine.Step(protocol.Drain{})
	c.retryBegins(nil)
}

// ReqOf returns the ReqID that Request assigned to an event.
func ReqOf(e protocol.Event) protocol.ReqID { return protocol.ReqOf(e) }

func withReq(e protocol.Event, req protocol.ReqID) protocol.Event {
	switch e := e.(type) {
	case protocol.Begin:
		e.Req = req
		return e
	case protocol.Commit:
		e.Req = req
		return e
	case protocol.Rollback:
		e.Req = req
		return e
	case protocol.Ask:
		e.Req = req
		return e
	case protocol.Forget:
		e.Req = req
		return e
	case protocol.Resolve:
		e.Req = req
		return e
	case protocol.Audit:
		e.Req = req
		return e
	case protocol.StartRead:
		e.Req = req
		return e
	case protocol.CheckRead:
		e.Req = req
		return e
	case protocol.StartHold:
		e.Req = req
		return e
	case protocol.ConfirmHold:
		e.Req = req
		return e
	case protocol.AwaitCommits:
		e.Req = req
		return e
	case protocol.LockCall:
		e.Req = req
		return e
	}
	panic("core: event has no reply")
}

// Work appends pending records to the log, and returns the accumulated effects. If the log's buffer
// is full, the error is txlog.ErrBacklog and the effects after the rejected records are deferred;
// call Work again after the next Persisted. Any other error is a log failure that ends the epoch.
func (c *Core) Work() (Work, error) {
	c.scheduler.wakeDue(c.now)
	for _, rq := range c.scheduler.awake {
		rq.monitor.continueSweep()
	}
	c.serveSlotWaiters()
	err := c.processReady()
	if err == nil && !c.failed {
		for _, rq := range c.scheduler.takeAwake() {
			rq.dispatch()
			rq.monitor.maybeStartPoll()
			rq.monitor.maybePing()
			c.scheduler.sleepUntil(rq, rq.nextDue())
		}
		// A listing or a registration may have been refused at once.
		err = c.processReady()
	}
	w := c.out
	c.out = Work{}
	return w, err
}

// processReady processes the machine's effects until none remain.
func (c *Core) processReady() error {
	for !c.failed {
		// A client waits for this proof, so request it before appending the records.
		if round := c.appender.ready.Confirm; round != 0 {
			c.appender.ready.Confirm = 0
			if c.confirmOwnership(round) {
				c.Confirmed(round)
			}
		}
		if err := c.appender.flush(c.log, c.now); err != nil {
			return err
		}
		r := c.appender.ready
		c.appender.ready = protocol.Ready{}
		for _, m := range r.Messages {
			c.sendMessage(m)
		}
		for _, rep := range r.Replies {
			c.handleReply(rep)
		}
		for _, n := range r.Notes {
			note := Note{Note: n}
			if n.Kind == protocol.NoteDone {
				note.Trace, note.IsOwnRollback = c.traceOf(n.Result.ID), c.isOwnRollback(n.Result)
				c.archiveTimeline(n.Result)
				delete(c.confirmed, n.Result.ID)
			}
			if n.RM != 0 {
				note.Resource = c.machine.Name(n.RM)
			}
			c.out.Notes = append(c.out.Notes, note)
		}
		for _, id := range r.Unused {
			delete(c.timelines.running, id)
			delete(c.askingParts, id)
		}
		for _, rm := range r.Removals {
			c.removeMarkers(rm)
		}
		for _, l := range r.Lookups {
			c.startLookup(l)
		}
		c.appender.ready = c.machine.Ready()
		c.startWriteSteps(c.appender.ready.Appends)
		if c.appender.isEmpty() {
			return nil
		}
	}
	return nil
}

func (c *Core) handleReply(rep protocol.Reply) {
	if mon := c.registering[rep.Req]; mon != nil {
		delete(c.registering, rep.Req)
		c.scheduler.wake(mon.queue)
		mon.handleRegistration(rep.Err)
		return
	}
	if rep.Passed != nil {
		c.passBarrier(rep)
		return
	}
	if rep.Begun != nil {
		c.setOwners(rep.Begun.Branches)
		c.reserveSlots(rep.Begun)
		if rep.Begun.Ask {
			c.machine.Asks(rep.Begun.ID, c.machine.Part(rep.Begun.Branches[0].Name), true)
		}
	}
	if rep.Resolution != nil {
		c.describeActions(rep.Resolution)
	}
	if !c.holdForConfirmation(rep) {
		c.out.Replies = append(c.out.Replies, rep)
	}
}

// setOwners sets each branch's owner role, kind and flags from its resource's description.
func (c *Core) setOwners(branches []txn.Enlisted) {
	for i, b := range branches {
		if rq := c.byName[b.Resource]; rq != nil {
			d := rq.monitor.status.Description
			branches[i].Owner, branches[i].ReadOnly = d.Owner, d.ReadOnly
			branches[i].Kind, branches[i].MayStayAttached = d.Kind, d.MayStayAttached
			branches[i].MayDelegate = d.Delegate && !c.cfg.Machine.Classic
			branches[i].ShouldDelegate = branches[i].MayDelegate && d.ShouldDelegate
			if c.cfg.Machine.Shared {
				branches[i].Owner.Right = rq.monitor.resolverLock
			}
		}
	}
}

// sendMessage queues a message for its resource. If the resource is no longer configured, nothing
// is sent and its branches stay unchanged.
func (c *Core) sendMessage(m protocol.Message) {
	rq := c.byName[c.machine.Name(m.RM)]
	if rq != nil {
		c.scheduler.wake(rq)
	}
	switch {
	case c.holdForTakeover(m, rq):
	case rq == nil:
		c.keepUnsent(m)
		c.machine.Step(unknownResultEvent(m, "the resource is not configured"))
	case m.Deferred:
		rq.pending.addDeferred(m, c.now)
	case !rq.pending.add(m):
		c.machine.Step(unknownResultEvent(m, "too many messages already wait for this resource"))
	}
}

// removeMarkers starts a RemoveMarkers call, unless the resource already has such a call running. A
// later listing shows the remaining markers.
func (c *Core) removeMarkers(r protocol.Removal) {
	if rq := c.byName[c.machine.Name(r.RM)]; rq != nil && !rq.monitor.removingMarkers &&
		!rq.awaitingHello && rq.mode != txn.ResourcePaused {
		rq.monitor.removingMarkers = true
		c.startCall(rq.name, RemoveMarkers).IDs = r.IDs
	}
}

// Unsynced returns the age of the oldest append that is not durable, or zero. More than a few
// seconds means that the disk has stalled: no transaction can be decided, and the durability of the
// pending records is unknown.
func (c *Core) Unsynced() protocol.Instant {
	if len(c.appender.unsynced) == 0 {
		return 0
	}
	return c.now - c.appender.unsynced[0].at
}

// Persisted notifies the core that the log is durable up to p.
func (c *Core) Persisted(p txlog.Persisted) {
	index := c.appender.markPersisted(p.Index)
	if index == 0 {
		return
	}
	c.machine.Step(protocol.Persisted{Index: index})
	c.endWriteSteps(index)
	c.maybeSnapshot(p.LSN)
}

// confirmOwnership requests proof of log ownership, and reports whether the proof is immediate.
func (c *Core) confirmOwnership(round uint64) bool {
	l, ok := c.log.(Confirmer)
	return !ok || l.Confirm(round)
}

// Confirmed delivers the proof that this process still owned the log after the [Confirmer.Confirm]
// call with this round number. The proof also covers all earlier calls.
func (c *Core) Confirmed(round uint64) { c.machine.Step(protocol.Confirmed{Round: round}) }

func (c *Core) logLine(level slog.Level, message string, attrs ...any) {
	c.out.Lines = append(c.out.Lines, Line{level, message, attrs})
}

func (c *Core) fail(err error) {
	if !c.failed {
		c.failed, c.out.Failed = true, err
	}
}

// isDeposed reports whether err means that the log has another owner or is an older copy.
func isDeposed(err error) bool {
	return errors.Is(err, participant.ErrFenced) || errors.Is(err, participant.ErrRegression)
}

// fence returns the fence for calls to resources. Low comes from the durable state, so even a
// restarted coordinator never asks about a lower sequence.
func (c *Core) fence() txn.Fence {
	return txn.Fence{Log: c.log.ID(), Epoch: c.log.Epoch(), LSN: c.log.LSN(),
		Low: c.machine.State().Low}
}

// fenceFor returns the fence for the branches of a log, which is this log or an adopted log.
func (c *Core) fenceFor(log txn.LogID) txn.Fence {
	for _, a := range c.machine.State().Adopted() {
		if a.Log == log {
			return a.Fence(c.cfg.RollBack)
		}
	}
	return c.fence()
}

// hasAdopted reports whether this log has taken over the decisions of the given log.
func (c *Core) hasAdopted(log txn.LogID) bool {
	return slices.ContainsFunc(c.machine.State().Adopted(), func(a protocol.AdoptedRecord) bool {
		return a.Log == log
	})
}

// Fence returns the current fence, which identifies this log and epoch in calls to resources.
func (c *Core) Fence() txn.Fence { return c.fence() }
