package protocol

import "github.com/gavel-tx/gavel/txn"

// Instant is a point on the driver's monotonic clock, in nanoseconds. The machine reads no clock.
type Instant int64

// ReqID matches a Reply to its request. The driver assigns it. Zero means that no caller waits.
type ReqID uint64

// Event is an input of the machine.
type Event interface{ step(m *Machine) }

// Tick advances the clock. Timeouts fire and outcomes expire only on a Tick.
type Tick struct{ Now Instant }

// Register registers a resource with the identity that the resource reported. Accept means that an
// operator allows a changed identity, or a position that went backwards.
type Register struct {
	Req      ReqID
	Name     string
	Kind     string
	Identity txn.Identity
	Position txn.Position
	// Floor is the highest known position ([Machine.Seen]) before the resource was queried.
	Floor  txn.Position
	Accept bool
	// The resource's capabilities: committing a branch without preparing it (OnePhase), storing
	// markers (Delegate), and proving how a vanished branch ended (Evidence).
	OnePhase, Delegate, Evidence bool
	// ReadOnly means that no branch is ever prepared at the resource.
	ReadOnly bool
	// By is the accepting operator, and Wall the time in Unix nanoseconds, for the audit entry.
	By   txn.Operator
	Wall int64
}

// Begin starts a transaction or, with Request.ID set, enlists in one.
type Begin struct {
	Req     ReqID
	Request txn.BeginRequest
	// Until is the caller's deadline, or zero for none. A waiting Begin is dropped after Until.
	Until Instant
	// Looked is the result of looking up Request.Key in the key tables, if the request has a key.
	Looked Looked
}

// Commit requests the commit of a transaction.
type Commit struct {
	Req     ReqID
	Request txn.CommitRequest
}

// Rollback requests the rollback of a transaction.
type Rollback struct {
	Req    ReqID
	ID     txn.ID
	Reason string
	// By is set if an operator rolls back another client's transaction. Wall is the time in Unix
	// nanoseconds, for the audit entry.
	By   txn.Operator
	Wall int64
	// Unused means that the client prefetched the transaction and will never use it. The
	// transaction ends without a trace. If the machine has seen any use, the request has no effect.
	Unused bool
}

// Ask reads an outcome linearizably: the reply reflects the state at the time of the event.
type Ask struct {
	Req ReqID
	ID  txn.ID
	// ForDisplay means that the reply is only displayed, and acknowledges nothing to a client.
	ForDisplay bool
}

// Forget closes a heuristic transaction whose data an operator has repaired. Wall is the wall clock
// in Unix nanoseconds, for operators only.
type Forget struct {
	Req     ReqID
	Request txn.ForgetRequest
	Wall    int64
	// By is the operator. Defaults to Request.Principal.
	By txn.Operator
}

// Voted is a resource's answer to a Prepare message.
type Voted struct {
	ID   txn.ID
	Vote txn.BranchVote
}

// Finished is a resource's response to any message except Prepare.
type Finished struct {
	ID     txn.ID
	Branch txn.BranchNo
	// RM is the resource that answers.
	RM       RM
	Act      Act
	Standing txn.Standing
	Reason   string
	// SQLState is the database's code for the reason, if it has one.
	SQLState string
	// Evidence is set for ActInquire and ActDecide. For a prepared branch it is the evidence of a
	// vote. For a missing branch it is the identity and position of the server that lacked it.
	Evidence txn.Evidence
	// Votes are the votes in the marker, if ActDecide found the transaction committed.
	Votes []txn.BranchVote
}

// Swept delivers a listing of the prepared branches of one resource. The listing is always older
// than the state against which it is evaluated. A long listing takes several steps; see SweepOn.
type Swept struct {
	RM       RM
	Identity txn.Identity
	Position txn.Position
	// Floor is the result of Seen when the listing was requested. Position must not be below it.
	Floor txn.Position
	Names []SweptName
	// Markers lists the transactions that have a commit marker at the resource.
	Markers []txn.ID
	// Early means that another resource has not been listed in this epoch yet. That resource may
	// hold the marker of an orphan's transaction.
	Early bool
	// Partial means that the listing was truncated, so it does not prove that a name is absent.
	Partial bool
	// Forks holds the position at which the server left each earlier timeline. If the positions are
	// unknown, Unread is the reason.
	Forks  []txn.Position
	Unread string
}

// SweepOn evaluates more of a resource's listing. Send it while [Machine.Sweeping] reports true.
type SweepOn struct{ RM RM }

// SweptName is one prepared branch of a listing.
type SweptName struct {
	Name txn.Name
	// Ours means that the resource is allowed to finish the branch.
	Ours bool
	// Blocked explains why the resource may not finish the branch, and what an operator must run.
	// It is empty if Ours is true, or if the branch belongs to another resource.
	Blocked string
	// Evidence comes from the listing. With it, the resource can later prove how the branch ended.
	Evidence txn.Evidence
}

// Persisted reports that every append up to Index is durable.
type Persisted struct{ Index uint64 }

// Confirmed reports that this machine still owned the log at some moment after the Ready whose
// Confirm field was Round.
type Confirmed struct{ Round uint64 }

// Room reports whether the log has space for new work, beyond the reserve for decisions.
type Room struct{ Available bool }

// Writable is a hint whether the log accepts writes. Without the hint, a decision waits for space.
type Writable struct{ Yes bool }

// Reached is a hint whether a resource is reachable. Correctness does not depend on it.
type Reached struct {
	Name string
	Up   bool
}

// Cancel reports that the caller of a request no longer wants a reply. Effects of the request are
// not undone. A Begin that still waits for a key or a sequence is dropped, and so is a Resolve that
// waits for an earlier Resolve of the same transaction.
type Cancel struct {
	// Of is the cancelled request, including its Req.
	Of Event
}

// ReqOf returns the ReqID of a request, or 0 for an event that gets no reply.
func ReqOf(e Event) ReqID {
	switch e := e.(type) {
	case Register:
		return e.Req
	case Begin:
		return e.Req
	case Commit:
		return e.Req
	case Rollback:
		return e.Req
	case Ask:
		return e.Req
	case Forget:
		return e.Req
	case Resolve:
		return e.Req
	case Audit:
		return e.Req
	case StartRead:
		return e.Req
	case CheckRead:
		return e.Req
	case StartHold:
		return e.Req
	case ConfirmHold:
		return e.Req
	case AwaitCommits:
		return e.Req
	case LockCall:
		return e.Req
	}
	return 0
}

// Drain makes the machine reject new transactions. Running transactions continue.
type Drain struct{}

// The step methods dispatch each event to its handler.

func (e Tick) step(m *Machine)      { m.tick(e.Now) }
func (e Register) step(m *Machine)  { m.replyIfError(e.Req, m.registerResource(e)) }
func (e Begin) step(m *Machine)     { m.handleBegin(e) }
func (e Commit) step(m *Machine)    { m.replyIfError(e.Req, m.handleCommit(e)) }
func (e Rollback) step(m *Machine)  { m.replyIfError(e.Req, m.handleRollback(e)) }
func (e Ask) step(m *Machine)       { m.replyKnown(e.Req, e.ID) }
func (e Forget) step(m *Machine)    { m.replyIfError(e.Req, m.handleForget(e)) }
func (e Resolve) step(m *Machine)   { m.replyIfError(e.Req, m.handleResolve(e)) }
func (e Voted) step(m *Machine)     { m.handleVote(e) }
func (e Finished) step(m *Machine)  { m.handleResponse(e) }
func (e Swept) step(m *Machine)     { m.startSweep(e) }
func (e SweepOn) step(m *Machine)   { m.continueSweep(e.RM) }
func (e Persisted) step(m *Machine) { m.onPersisted(e.Index) }
func (e Confirmed) step(m *Machine) { m.onOwnershipConfirmed(e.Round) }
func (e Writable) step(m *Machine)  { m.unwritable = !e.Yes }
func (e Reached) step(m *Machine)   { m.setReachable(e) }
func (e Cancel) step(m *Machine)    { m.cancelRequest(e.Of) }
func (e Moved) step(m *Machine)     { m.finishKeyMove(e) }

func (Drain) step(m *Machine) {
	m.draining = true
	m.locks.Drain()
	m.flushLocks()
}

func (e Room) step(m *Machine) {
	m.logHasRoom = e.Available
	m.locks.SetLogFull(!e.Available)
}

// Act is the operation that a message requests from a resource.
type Act uint8

// The operations.
const (
	ActPrepare Act = iota
	ActCommit
	ActRollback
	// ActOnePhase commits a branch that is not prepared. Its own commit is the decision.
	ActOnePhase
	// ActInquire queries the state of a branch and changes nothing.
	ActInquire
	// ActDecide returns the outcome in the transaction's marker, and writes an abort marker if no
	// marker exists.
	ActDecide
)

// Acts is the number of Act values.
const Acts = 6

// String returns the name of the operation, as used in test histories and messages.
func (a Act) String() string {
	return [Acts]string{"PREPARE", "COMMIT", "ROLLBACK", "ONE_PHASE", "INQUIRE", "DECIDE"}[a]
}

// Lasting reports whether the driver must retry the operation until the response is conclusive,
// because it applies or obtains a decision. Other operations are resent only by a later event.
func (a Act) Lasting() bool { return a != ActPrepare && a != ActRollback }

// canDecide reports whether the response to the operation can be the decision.
func (a Act) canDecide() bool { return a.Lasting() && a != ActCommit }

// Ready holds the effects that the driver must perform, in the order of each slice. The driver
// collects it after one or more events.
type Ready struct {
	// Appends go to the log in this order. Persisted releases the effects that depend on them.
	Appends []Append
	// Messages go to resources. A later event resends a lost message.
	Messages []Message
	Replies  []Reply
	Notes    []Note
	// Removals delete markers. A lost removal is requested again after a later listing.
	Removals []Removal
	Lookups  []Lookup
	// Confirm, if not zero, is the number of a request to confirm ownership of the log. The driver
	// verifies that it still owns the log after this Ready, and then sends Confirmed. If it cannot,
	// it sends nothing, and the replies wait for a durable record, which also proves ownership.
	Confirm uint64
	// Unused lists the prefetched transactions that have ended without a note.
	Unused []txn.ID
}

// Append is one record for the log. Forced means that an effect waits until the record is durable.
// Otherwise the record is lazy, and may be written together with a later record.
type Append struct {
	Index  uint64
	Record Record
	Forced bool
}

// Message is a request to one resource about one branch. The driver passes every response to the
// machine. If the Act is Lasting, the driver retries until the response is StandingCommitted,
// StandingRolledBack, StandingGone or, for an inquiry, StandingPrepared.
type Message struct {
	Act      Act
	RM       RM
	ID       txn.ID
	Name     txn.Name
	Evidence txn.Evidence
	// Ordered marks an operator's order, which replaces all other messages about the branch.
	Ordered bool
	// Deferred marks the commit of an attached branch, which its client will probably commit first.
	// No caller waits for the response, so the driver may delay the message briefly.
	Deferred bool
}

// Removal asks one resource to remove markers that are no longer needed.
type Removal struct {
	RM  RM
	IDs []txn.ID
}

// Reply answers the request Req. At most one pointer field is set. A success without a result has
// no pointer field and a nil Err.
type Reply struct {
	Req        ReqID
	Begun      *txn.Begun
	Result     *txn.Result
	Resolution *txn.Resolution
	Read       *Read
	Passed     *Passed
	Lock       *txn.Lock
	Err        error
	// LookAgain means that the key of a Begin may have moved to a table since the lookup. The Begin
	// had no effect: repeat the lookup and send the Begin again.
	LookAgain bool
}

// Note is a notification for operators. It becomes a server log line, a metric or an alarm.
type Note struct {
	Kind   NoteKind
	ID     txn.ID
	Name   txn.Name
	RM     RM
	Label  Label
	Reason string
	// Heuristic is how a branch ended against the decision, or zero.
	Heuristic txn.BranchState
	// Result is set for NoteDone.
	Result *txn.Result
}

// NoteKind classifies a Note.
type NoteKind uint8

// The kinds of notes. NoteAlarm needs an operator.
const (
	NoteDone NoteKind = iota
	NoteSwept
	NoteAlarm
)
