package core

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// ErrNoDescriber is the result of a Describe call if the adapter lacks that method.
var ErrNoDescriber = errors.New(
	"the adapter does not implement participant.Describer, so the database cannot be identified " +
		"and no branch is sent there",
)

// monitor watches one resource. It identifies and registers the resource. It then lists the
// prepared branches periodically, and immediately when the resource recovers from a failure.
//
//	             describe ─▶ (first time: check foreign branches) ─▶ register ────┐
//	idle ──due──▶                                                                 ▼
//	   ▲  └─────────────────── registered ────────────────────────────────────▶ list
//	   └──────────────────────────────────────────────────────────────────────────┘
type monitor struct {
	c        *Core
	resource Resource
	queue    *resourceQueue
	contact  contact

	status  ResourceStatus
	blocked blockedBranches
	// addedAt is when the resource was configured.
	addedAt protocol.Instant
	// listedAt is when the last listing arrived. Branch ages are extrapolated from that time.
	listedAt protocol.Instant
	// failedAt is when status.Err was set, and foreignAt when foreign transactions appeared.
	failedAt, foreignAt protocol.Instant
	// recoveredAt is when the resource last worked again after a failure, or zero.
	recoveredAt protocol.Instant
	// isPolling: a poll is running. The next poll starts at nextPoll, or immediately with pollNow.
	isPolling, pollNow bool
	nextPoll           protocol.Instant
	// needsDescribe: the next poll must identify the resource again.
	needsDescribe bool
	// sawMarkers: the last listing showed a marker table, so Describe was already repeated.
	sawMarkers bool
	// checkedAt is the time of the last full set-up check, and findings lists the problems that it
	// found. checkingSetup means that the running Describe call serves only a periodic check.
	checkedAt      protocol.Instant
	findings       []string
	checkingSetup  bool
	nextQuickCheck protocol.Instant
	// fault is why new branches are refused. Only a successful registration clears it.
	fault error
	// hasOldBranches: the last listing showed branches of an earlier epoch, and no call has failed
	// since then.
	hasOldBranches bool
	// described: in this epoch, the resource has reported its identity and its owner role.
	described bool
	// setupErr is the check that failed in this poll. Prepared branches are swept anyway.
	setupErr error
	// helloAccepted: the resource fences older epochs. helloTried: a Hello or a poll has ended.
	helloAccepted, helloTried bool
	// resolverLock is the number of the resolver lock in the last listing, or zero.
	resolverLock uint64
	// listDeferred: the listing waits until the takeover of all resources has ended.
	listDeferred    bool
	removingMarkers bool
	// sweeping: a part of the last listing is not evaluated yet.
	sweeping bool
	// checkingForeign: the running listing checks for foreign branches. foreignAudited: the audit
	// entry that accepts foreign branches was appended.
	checkingForeign, foreignAudited bool
	// floor is the highest known position at the start of the poll. It is read before any call to
	// the resource, because votes that arrive meanwhile may show a later position.
	floor txn.Position
	// polled: a poll has ended in this epoch. reportedLosses is the last logged text about losses.
	polled         bool
	reportedLosses string
}

// ResourceStatus is the status of a resource, for operators and metrics.
type ResourceStatus struct {
	Name, Kind string
	// Registered means that transactions may use the resource.
	Registered bool
	// Up means that the resource was listed and is available. Err is why it is not available. One
	// failed listing changes neither, because it may be a broken connection or a short restart.
	Up  bool
	Err error
	// Description is the resource's response to Describe at registration.
	Description participant.Description
	// InDoubt counts the prepared branches of this log, and Oldest is their maximum age. While the
	// resource is down, both refer to the last listing, and Oldest keeps growing.
	InDoubt int
	Oldest  time.Duration
	// Blocked counts the in-doubt branches that need an operator. Why explains the first branch,
	// and FirstBlocked is its transaction.
	Blocked      int
	Why          string
	FirstBlocked txn.ID
	// Undecided counts the prepared branches of adopted logs that have no decision and need an
	// operator. Leftover lists the transactions of the first five branches.
	Undecided int
	Leftover  []txn.ID
	// Foreign counts the prepared transactions of other logs, and Unknown of other programs.
	Foreign, Unknown int
	// Used and Limit count the server's slots for prepared transactions. Peak is the highest usage
	// seen during Watched, or 0 without a limit.
	Used, Limit, Peak int
	Watched           time.Duration
	// Pending counts branches that wait for phase two.
	Pending int
	// Mode is the mode that an operator has set.
	Mode txn.ResourceMode
	// OtherLogs lists the other logs with a session or a prepared branch in the last listing.
	OtherLogs []txn.LogID
	// Loss describes commits that failovers may have lost, until an operator acknowledges them.
	Loss string
	// Overdue counts the in-doubt branches that were blocked or at least five seconds old in the
	// last listing. While the resource is down or paused, Overdue is at least Pending.
	Overdue int
	// DownFor is how long Err has been set. ForeignFor is how long Foreign+Unknown has exceeded 0.
	DownFor, ForeignFor time.Duration
	// RecoveredFor is the time since the resource last worked again after a failure, or zero.
	RecoveredFor time.Duration
	// Connections describes the server's connections in the last listing.
	Connections participant.Connections
	// IsReplaced means that Err is set, and that the address leads to a database other than the
	// registered database, as after pg_upgrade.
	IsReplaced bool
	// Fix corrects the failed set-up check that Err reports. It is empty for other errors.
	Fix string
	// OverdueBranches has the overdue branches of the last listing. Callers must not modify it.
	OverdueBranches []participant.Listed
}

// overdueAge is how long a branch may stay prepared before it counts as overdue.
const overdueAge = 5 * time.Second

func newMonitor(c *Core, r Resource, rq *resourceQueue) *monitor {
	return &monitor{c: c, resource: r, queue: rq, pollNow: true, addedAt: c.now,
		status: ResourceStatus{Name: r.Name, Kind: r.Kind}}
}

// Resources returns the status of each resource, in configuration order.
func (c *Core) Resources() []ResourceStatus {
	all := make([]ResourceStatus, len(c.monitors))
	for i, mon := range c.monitors {
		all[i] = mon.status
		all[i].IsReplaced, all[i].Fix = mon.isReplaced(), findFix(mon.status.Err)
		all[i].Mode, all[i].Loss = mon.queue.mode, c.describeLosses(mon.resource.Name)
		if mon.queue.slots != nil {
			all[i].Peak = mon.queue.slots.peak
		}
		all[i].Watched = time.Duration(c.now - mon.addedAt)
		if mon.status.InDoubt > 0 {
			all[i].Oldest += time.Duration(c.now - mon.listedAt)
		}
		if rm := c.machine.RM(mon.resource.Name); rm != 0 {
			all[i].Pending = c.machine.Pending(rm)
		}
		if mon.status.Err != nil {
			all[i].DownFor = time.Duration(c.now - mon.failedAt)
		}
		if mon.recoveredAt != 0 {
			all[i].RecoveredFor = time.Duration(max(1, c.now-mon.recoveredAt))
		}
		if mon.status.Err != nil || mon.queue.mode == txn.ResourcePaused {
			all[i].Overdue = max(all[i].Overdue, all[i].Pending)
		}
		if mon.status.Foreign+mon.status.Unknown > 0 {
			all[i].ForeignFor = time.Duration(c.now - mon.foreignAt)
		}
	}
	return all
}

// nextDue is when the next poll begins, or zero while a poll is running.
func (mon *monitor) nextDue() protocol.Instant {
	switch {
	case mon.sweeping && mon.queue.hasSweepRoom():
		return mon.c.now
	case mon.isPolling, mon.queue.mode == txn.ResourcePaused:
		return 0
	case mon.pollNow:
		return mon.c.now
	}
	return mon.nextPoll
}

func (mon *monitor) maybeStartPoll() {
	if mon.isPolling || mon.queue.mode == txn.ResourcePaused ||
		!mon.pollNow && mon.c.now < mon.nextPoll {
		return
	}
	mon.isPolling, mon.pollNow, mon.setupErr = true, false, nil
	mon.nextPoll = mon.c.now + mon.c.cfg.SweepEvery
	mon.contact.polledAt = mon.c.now
	mon.floor = mon.c.machine.Seen(mon.c.machine.RM(mon.resource.Name))
	isPeriodic := mon.status.Registered && !mon.needsDescribe
	if isPeriodic && mon.c.now < mon.nextQuickCheck {
		mon.startSweep()
		return
	}
	interval := quickCheckEvery
	if mon.nextQuickCheck == 0 {
		// Each check takes a connection, so the resources are checked in pairs, 2 s apart.
		pair := slices.Index(mon.c.monitors, mon) / 2
		interval -= protocol.Instant(time.Duration(pair)*2*time.Second) % quickCheckEvery
	}
	mon.checkingSetup, mon.nextQuickCheck = isPeriodic, mon.c.now+interval
	call := mon.c.startCall(mon.resource.Name, Describe)
	call.IsQuick = isPeriodic && mon.c.now < mon.checkedAt+fullCheckEvery
}

func (mon *monitor) requestListing() {
	mon.blocked.recent = nil
	mon.floor = mon.c.machine.Seen(mon.c.machine.RM(mon.resource.Name))
	mon.c.startCall(mon.resource.Name, List).floor = mon.floor
}

func (mon *monitor) handleAnswer(call *Call, a Answer) {
	if a.Err != nil {
		mon.hasOldBranches = false
	}
	switch {
	case call.What == RemoveMarkers:
		mon.removingMarkers = false
	case call.What == Hello:
		mon.handleHello(a.Err)
	case mon.checkingSetup:
		mon.handlePeriodicCheck(call, a)
	case call.What == Describe && a.Err != nil:
		mon.handleDescribeError(a.Err)
	case call.What == Describe:
		mon.handleDescription(a.Description)
	case a.Err != nil:
		mon.checkingForeign = false
		mon.needsDescribe = mon.needsDescribe || isLoginRejected(a.Err)
		mon.endPoll(mon.classifyListError(fmt.Errorf("list: %w", a.Err)))
	case mon.checkingForeign:
		mon.checkingForeign = false
		mon.registerUnlessForeign(a.Listing)
	default:
		mon.handleListing(call, a.Listing)
	}
}

func (mon *monitor) handleDescription(d participant.Description) {
	if mon.status.Description.Kind == "" {
		mon.logFindings(d)
	}
	mon.status.Description, mon.described = d, true
	if err := findFailedCheck(d); err != nil {
		// A full server fails the test PREPARE. That needs no operator: branches wait for slots.
		if d.Limit == 0 || d.Used < d.Limit {
			mon.fault = err
		}
		mon.handleFailedCheck(err)
		return
	}
	if mon.c.machine.Registered(mon.resource.Name) {
		mon.register()
		return
	}
	mon.checkingForeign = true
	mon.c.startCall(mon.resource.Name, List)
}

// registerUnlessForeign registers the resource unless another log has prepared branches there. If
// this log was created in place of a lost log without adopting it, an operator must resolve those
// branches first.
func (mon *monitor) registerUnlessForeign(listing participant.Listing) {
	for _, b := range listing.Branches {
		if b.Name.Log != mon.c.log.ID() && !mon.c.hasAdopted(b.Name.Log) {
			if mon.resource.AcceptForeign {
				mon.auditAcceptForeign(b.Name)
				break
			}
			mon.endPoll(&setupError{fmt.Errorf("log %[1]s has prepared branches in this database "+
				"(%[2]s), and this coordinator runs on log %[3]s; if both logs are in use on "+
				"purpose, start with --accept-foreign %[4]s; if log %[1]s is lost, make the new "+
				"one by gavel recover --rebuild", b.Name.Log, b.Name, mon.c.log.ID(),
				mon.resource.Name)})
			return
		}
	}
	mon.register()
}

// auditAcceptForeign records that an operator accepts foreign branches, with n as an example.
func (mon *monitor) auditAcceptForeign(n txn.Name) {
	if !mon.foreignAudited {
		mon.foreignAudited = true
		mon.c.machine.Step(protocol.Audit{Entry: txn.AuditEntry{Action: txn.AuditAcceptForeign,
			Resource: mon.resource.Name, By: mon.c.Starter(), Wall: mon.c.wallTime(),
			Before: fmt.Sprintf("log %s has prepared branches there, such as %s", n.Log, n)}})
	}
}

// register sends the resource's description to the machine.
func (mon *monitor) register() {
	d := mon.status.Description
	mon.c.lastReq++
	mon.c.registering[mon.c.lastReq] = mon
	mon.c.machine.Step(protocol.Register{Req: mon.c.lastReq, Name: mon.resource.Name, Kind: d.Kind,
		Identity: d.Identity, Position: d.Position, Floor: mon.floor,
		Accept: mon.resource.AcceptIdentity, OnePhase: d.OnePhase, Delegate: d.Delegate,
		Evidence: d.Evidence, ReadOnly: d.ReadOnly, By: mon.c.Starter(), Wall: mon.c.wallTime()})
}

func (mon *monitor) handleRegistration(err error) {
	if err != nil {
		mon.fault = &setupError{err}
		mon.endPoll(mon.fault)
		return
	}
	mon.status.Registered, mon.needsDescribe, mon.fault = true, false, nil
	// The operator has accepted only this database. A later replacement must be accepted again.
	mon.resource.AcceptIdentity = false
	if mon.status.Kind == "" {
		mon.status.Kind = mon.status.Description.Kind
	}
	mon.c.retryBegins(mon)
	mon.startSweep()
}

// handleListing lets the machine evaluate a listing.
func (mon *monitor) handleListing(call *Call, listing participant.Listing) {
	listing.Branches = mon.leaveToOtherNames(listing)
	names := make([]protocol.SweptName, len(listing.Branches))
	for i, b := range listing.Branches {
		names[i] = protocol.SweptName{Name: b.Name, Ours: b.Ours, Blocked: b.Blocked,
			Evidence: b.Evidence}
	}
	mon.c.machine.Step(protocol.Swept{RM: mon.c.machine.RM(mon.resource.Name),
		Identity: listing.Identity, Position: listing.Position, Floor: call.floor, Names: names,
		Partial: listing.Truncated, Markers: listing.Markers, Forks: listing.History.Forks,
		Unread: listing.History.Unread,
		Early: len(names) > 0 &&
			slices.ContainsFunc(mon.c.monitors, (*monitor).awaitsMarkerListing)})
	mon.c.abortStranded(names)
	mon.resolverLock = listing.Right
	mon.updateCounts(listing)
	mon.reportOtherLogs(listing)
	mon.reportLosses()
	mon.describeIfMarkersAppeared(listing.Delegate)
	mon.followChoice(listing.ShouldDelegate)
	if listing.ShouldDelegate && len(mon.queue.pending.items) == 0 {
		mon.queue.markUp() // A delegate may never get another call that would end its outage.
	}
	mon.sweeping = true
	mon.maybeEndSweep()
}

// describeIfMarkersAppeared repeats Describe once when a listing shows a new marker table.
func (mon *monitor) describeIfMarkersAppeared(hasMarkerTable bool) {
	if hasMarkerTable && !mon.status.Description.Delegate && !mon.sawMarkers {
		mon.pollNow, mon.needsDescribe = true, true
	}
	mon.sawMarkers = hasMarkerTable
}

// followChoice applies a change of the operator's choice of the delegate to new branches. The next
// poll repeats Describe, because the checks of the slots depend on the choice.
func (mon *monitor) followChoice(shouldDelegate bool) {
	if d := &mon.status.Description; d.ShouldDelegate != shouldDelegate {
		d.ShouldDelegate, mon.needsDescribe = shouldDelegate, true
		mon.c.logLine(slog.LevelInfo, "the choice of the delegate has changed",
			"resource", mon.resource.Name, "is_delegate", shouldDelegate)
	}
}

// awaitsMarkerListing reports whether the resource's first poll is under way, and may list markers.
func (mon *monitor) awaitsMarkerListing() bool {
	return mon.isPolling && !mon.polled && (!mon.described || mon.status.Description.Delegate)
}

// maybeEndSweep ends the poll when all of its listing is evaluated.
func (mon *monitor) maybeEndSweep() {
	if mon.sweeping = mon.c.machine.Sweeping(mon.c.machine.RM(mon.resource.Name)); !mon.sweeping {
		mon.endPoll(mon.setupErr)
	}
}

// continueSweep evaluates one step of a long listing per Work, so other resources do not stall.
func (mon *monitor) continueSweep() {
	if mon.sweeping && mon.queue.hasSweepRoom() {
		mon.c.machine.Step(protocol.SweepOn{RM: mon.c.machine.RM(mon.resource.Name)})
		mon.maybeEndSweep()
	}
}

// maxLeftover bounds the transactions in ResourceStatus.Leftover. gavel recover lists all.
const maxLeftover = 5

func (mon *monitor) updateCounts(listing participant.Listing) {
	s := &mon.status
	mon.listedAt = mon.c.now
	if s.Foreign+s.Unknown == 0 {
		mon.foreignAt = mon.c.now
	}
	s.InDoubt, s.Foreign, s.Oldest, s.Blocked, s.Why = 0, 0, 0, 0, ""
	s.Undecided, s.Leftover, s.Overdue, s.FirstBlocked = 0, nil, 0, txn.ID{}
	s.OverdueBranches = nil
	mon.blocked.forgetOlder()
	mon.hasOldBranches = false
	for _, b := range listing.Branches {
		if b.Name.Log != mon.c.log.ID() {
			s.Foreign++
			says, _ := mon.c.machine.State().Says(b.Name, listing.Identity, mon.c.machine.Next())
			if says == protocol.SaysAdopted {
				s.Undecided++
				if len(s.Leftover) < maxLeftover {
					s.Leftover = append(s.Leftover, b.Name.ID())
				}
			}
			continue
		}
		s.InDoubt++
		mon.hasOldBranches = mon.hasOldBranches || b.Name.Seq < mon.c.takeover.firstSeq
		s.Oldest = max(s.Oldest, b.Age)
		if b.Age >= overdueAge || b.Blocked != "" {
			s.Overdue++
			s.OverdueBranches = append(s.OverdueBranches, b)
		}
		if b.Blocked != "" {
			s.Blocked++
			advice := mon.c.machine.ExplainBlocked(mon.c.machine.RM(mon.resource.Name),
				protocol.SweptName{Name: b.Name, Blocked: b.Blocked})
			mon.blocked.known.add(b.Name, advice)
			s.Why, s.FirstBlocked = cmp.Or(s.Why, advice), cmp.Or(s.FirstBlocked, b.Name.ID())
		}
	}
	s.Unknown, s.Used, s.Limit = listing.Unknown, listing.Used, listing.Limit
	s.Connections = listing.Connections
	mon.queue.updateSlots(listing)
}

func (mon *monitor) endPoll(err error) {
	mon.isPolling, mon.helloTried, mon.polled = false, true, true
	mon.c.maybeEndTakeover()
	if mon.recordPollEnd(err) {
		mon.setError(err)
	} else if err != nil {
		mon.c.logLine(slog.LevelInfo, "poll of a resource failed; trying again",
			"resource", mon.resource.Name, "err", err)
	}
	if err != nil && isDeposed(err) {
		mon.c.fail(fmt.Errorf("resource %s: %w", mon.resource.Name, err))
	}
}

// setError stores why the resource is not available, or nil, and logs a change.
func (mon *monitor) setError(err error) {
	before := mon.status.Err
	if before == nil {
		mon.failedAt = mon.c.now
	}
	mon.status.Up, mon.status.Err = err == nil, err
	switch {
	case err == nil && before != nil:
		mon.c.logLine(slog.LevelInfo, "resource is available", "resource", mon.resource.Name)
		mon.recordRecovery()
	case err != nil && (before == nil || before.Error() != err.Error()):
		mon.c.logLine(slog.LevelWarn, "resource is not available; trying again until it is",
			"resource", mon.resource.Name, "err", err)
	}
	mon.c.retryBegins(mon)
	mon.refuseSlotWaiters()
}
