package mutant

// ID is one mutant. It is a number, so that a build without mutants holds no names.
type ID uint8

// The mutants, by what they break. None is no mutant.
const (
	None ID = iota
	// NoLog decides without a record.
	NoLog
	// AckBeforeLog tells the client before the record is durable.
	AckBeforeLog
	// Phase2BeforeDurable sends COMMIT before the record is durable.
	Phase2BeforeDurable
	// CommitOnMissingVote takes a branch without a vote for one that only read.
	CommitOnMissingVote
	// VoteIdentityUnchecked takes a Yes from another database.
	VoteIdentityUnchecked
	// SoftNoIsDefinitive takes an unknown vote for a No.
	SoftNoIsDefinitive
	// AbortWhileAppending rolls back while the decision is on its way to the disk.
	AbortWhileAppending
	// AbortOnLogError tells a client that a failed append is a rollback.
	AbortOnLogError
	// HeuristicTimeout gives up a prepared branch that has waited for long.
	HeuristicTimeout
	// ForgetEarly ends a transaction whose branches are not all finished.
	ForgetEarly
	// ClosedEarly lets an operator close a transaction that has a branch which may still end.
	ClosedEarly
	// ClosedUnseen lets an operator close one whose branches no listing has shown to have ended.
	ClosedUnseen
	// ClosedToldEarly tells that a transaction is closed before that is durable.
	ClosedToldEarly
	// ClosedIsEnded goes on with branches of a transaction that an operator has closed.
	ClosedIsEnded
	// ListingForgotten keeps nothing of what a listing shows of branches that have not voted.
	ListingForgotten
	// OrphanUnasked does not ask how an orphan ended that is gone before it was rolled back.
	OrphanUnasked
	// KeptUnwritten lets the low-water mark pass a heuristic transaction without a record of it.
	KeptUnwritten
	// HeuristicHoldsAll keeps every outcome that is newer than that of a heuristic transaction.
	HeuristicHoldsAll
	// NotFoundIsOK takes a branch that is gone for a committed one.
	NotFoundIsOK
	// RecoverCommit commits what is prepared and has no record.
	RecoverCommit
	// ResumeVoting lets votes of an older epoch decide.
	ResumeVoting
	// NoSweep never looks for orphans.
	NoSweep
	// SweepInFlight takes a running transaction's branch for an orphan.
	SweepInFlight
	// OldLogInBlock presumes abort for names that the log has never handed out.
	OldLogInBlock
	// HoleUnnoticed presumes abort for names of a lost epoch until their loss is on the disk.
	HoleUnnoticed
	// NoLeap begins an epoch with the sequence behind the last one that the log knows of.
	NoLeap
	// ForeignIsOurs presumes abort for names of another log.
	ForeignIsOurs
	// IDAboveHighWater hands out sequences before they are durably reserved.
	IDAboveHighWater
	// KeyNotLogged leaves the idempotency key out of the record.
	KeyNotLogged
	// AbortUnwritten tells an abort, and rolls back, although an intent may be durable.
	AbortUnwritten
	// ImpliedUnwritten tells a commit before its intent is durable.
	ImpliedUnwritten
	// ReadOnlyImplied tells a commit although a branch of its intent has nothing prepared.
	ReadOnlyImplied
	// ImpliedWithoutConfirm tells a commit without knowing who owns the log by now.
	ImpliedWithoutConfirm
	// GoneIsNeverPrepared takes a branch that a failover has lost for one that never was.
	GoneIsNeverPrepared
	// OnePhaseUnlogged commits in one phase without the record before.
	OnePhaseUnlogged
	// OnePhaseDenied records an abort of what an inquiry has found committed in one phase.
	OnePhaseDenied
	// OnePhaseToldEarly tells a commit in one phase before its record is durable.
	OnePhaseToldEarly
	// FenceIgnored lets a deposed coordinator act.
	FenceIgnored
	// NoDeadline never rolls back an abandoned transaction.
	NoDeadline
	// NoLimit takes on work for a dead resource without end.
	NoLimit
	// RoomIgnored takes on work while the disk is full.
	RoomIgnored
	// DownForAll stops asking every resource when one does not answer.
	DownForAll
	// ReadyUnread starts without reading what the log holds.
	ReadyUnread
	// GivesUp stops asking a resource that has failed some times.
	GivesUp
	// SnapshotOfTheTail labels a snapshot with what is durable instead of what it holds.
	SnapshotOfTheTail
	// StallUnnoticed calls a coordinator healthy whose disk has stopped.
	StallUnnoticed
	// EmptyLogIsFresh makes a log in an empty directory at start.
	EmptyLogIsFresh
	// FsyncRetry tries a failed sync again and believes it.
	FsyncRetry
	// TruncateOnAnyCRCError takes every damaged frame for a torn one.
	TruncateOnAnyCRCError
	// PageCacheTrust believes the last frame without writing it again.
	PageCacheTrust
	// TailNotZeroed leaves what is behind a cut.
	TailNotZeroed
	// UnknownRecordSkipped reads over a record that a newer version wrote.
	UnknownRecordSkipped
	// VoteBeforeDurable votes Yes before the branch is on the disk.
	VoteBeforeDurable
	// RowsUnchecked lets a statement affect another number of rows than it must.
	RowsUnchecked
	// UncountedIsUnknown leaves a vote open although the rows that matter were never counted.
	UncountedIsUnknown
	// OwnerUnchecked prepares a branch whatever role it belongs to.
	OwnerUnchecked
	// BackendUnasked believes that a known backend is still as it was.
	BackendUnasked
	// RollbackTag takes PREPARE's answer ROLLBACK for success.
	RollbackTag
	// WarningIsFine takes a PREPARE that may not be replicated for a Yes.
	WarningIsFine
	// DupGIDIgnored takes a name that is in use for a Yes.
	DupGIDIgnored
	// XIDNullIsReadOnly takes a transaction without a number for one that only read.
	XIDNullIsReadOnly
	// TimeoutMeansAborted tells an application that an unanswered commit was rolled back.
	TimeoutMeansAborted
	// ClientRollsBack finishes prepared branches from the application after Commit was sent.
	ClientRollsBack
	// EndedBranchReopened runs statements outside of any transaction.
	EndedBranchReopened
	// UnheardCommits leaves it to the coordinator to look for a vote that its client never heard.
	UnheardCommits
	// PartsShare gives the parts of a transaction one branch at a resource.
	PartsShare
	// PartsLate lets somebody enlist after Commit has closed the set of branches.
	PartsLate
	// PartsAnnounced writes an intent down that lists branches of others.
	PartsAnnounced
	// FailedCallForgotten lets a transaction commit although a call within it failed.
	FailedCallForgotten
	// CallUnderWay lets one commit while a call within it has not ended.
	CallUnderWay
	// NoTrailerIsYes takes a call without votes for one that did nothing.
	NoTrailerIsYes
	// StatusPresumed answers 200 for a handler that has written nothing yet.
	StatusPresumed
	// OutcomeUnread takes every call of gRPC and Connect for a success that has the status 200.
	OutcomeUnread
	// VotesCopied sends the votes home that a handler has copied from another answer.
	VotesCopied
	// LaterHandlerIsYes votes for a handler that has not run yet.
	LaterHandlerIsYes
	// HiddenErrorIsYes sends the votes of a part that has failed without a No.
	HiddenErrorIsYes
	// DelegateUnwritten tells of a transaction whose delegate is not on the disk yet.
	DelegateUnwritten
	// DelegatePresumed calls one off without asking for its marker.
	DelegatePresumed
	// DelegateDecidesFirst commits the delegate's branch beside the PREPAREs of the others.
	DelegateDecidesFirst
	// DelegateAsynchronous lets a marker be seen that is not on the disk.
	DelegateAsynchronous
	// DelegateAnywhen commits with a marker on a timeline that the coordinator has not seen.
	DelegateAnywhen
	// MarkerOnlyRead looks for a marker and writes none.
	MarkerOnlyRead
	// MarkerLossUnnoticed takes a marker that a failover has lost for one that never was.
	MarkerLossUnnoticed
	// MarkerRemovedEarly removes the markers of transactions that have not ended.
	MarkerRemovedEarly
	// RemovedBeforeSent removes a message before its broker has stored it.
	RemovedBeforeSent
	// IDBeforeLock draws the id of a message before the transaction has the lock of its key.
	IDBeforeLock
	// ReceivedApart remembers a received message in a separate transaction.
	ReceivedApart
	// LatePrepareTaken forgets a rollback that came before the branch's work.
	LatePrepareTaken
	// FenceNotKept lets a coordinator in without remembering its epoch.
	FenceNotKept
	// EndBeforeEffect notes that a branch is committed before its service has committed it.
	EndBeforeEffect
	// PrepareUnannounced asks a service to prepare before the journal says so.
	PrepareUnannounced
	// OwnerIgnored goes on with a journal that another process has taken over.
	OwnerIgnored
	// SeenOnce acts on what a branch was before the transaction.
	SeenOnce
	// BrokenStreamKept keeps the session of a client that has left in the middle of its work.
	BrokenStreamKept
	// SessionOutlivesEpoch leaves the sessions of an older epoch alone.
	SessionOutlivesEpoch
	// PreparedWhileRunning prepares a session one of whose statements has not ended.
	PreparedWhileRunning
	// OwnerUnasked names a resource in a transaction before it has said who must own its branches.
	OwnerUnasked
	// StatementLogIsFine prepares branches at a MariaDB whose binary log holds statements.
	StatementLogIsFine
	// OldMariaDBIsFine prepares branches at a MariaDB that loses them with their session.
	OldMariaDBIsFine
	// FailedSyncForgiven goes on with a store after any error of its disk.
	FailedSyncForgiven
	// TableAfterSnapshot leaves keys out of a snapshot whose table is not written yet.
	TableAfterSnapshot
	// KeysLeaveEarly forgets the keys that are on their way to a table.
	KeysLeaveEarly
	// LookedOnce takes a look at the tables for true although keys have moved since.
	LookedOnce
	// TableDroppedEarly forgets tables whose keys are still retained.
	TableDroppedEarly
	// RightsNotAwaited recovers before every resource refuses older epochs.
	RightsNotAwaited
	// WitnessUnheard goes on with a log that its witness has seen further.
	WitnessUnheard
	// AdoptedPresumed rolls back what an adopted log had not decided, without an operator's word.
	AdoptedPresumed
	// SetBackRetried lets a log be opened again that a resource has seen further.
	SetBackRetried
	// TakenFromAnyone takes a log from another owner than the one that was read.
	TakenFromAnyone
	// ReadBeforeTake leaves out what the older owner appended before it was deposed.
	ReadBeforeTake
	// AppendUnfenced appends to a log without asking who owns it.
	AppendUnfenced
	// AppendRepeated writes a frame again when its request arrives twice.
	AppendRepeated
	// LossUnnoticed appends to a log that has lost its last frame.
	LossUnnoticed
	// LastFrameDropped deletes the frame that an append on its way relies on.
	LastFrameDropped
	// LSNIsRevision takes the revision of etcd for the end of the log.
	LSNIsRevision
	// ConfirmSerializable reads the owner of a log from a member that lags.
	ConfirmSerializable
	// ConfirmUnasked confirms the ownership of a log before etcd has answered.
	ConfirmUnasked
	// ConfirmLate lets a frame confirm what was asked after it was written.
	ConfirmLate
	// OrdersOverlap takes an operator's order while another one is written to the log.
	OrdersOverlap
	// OrderBelieved takes an operator's order for the way in which a branch ended.
	OrderBelieved
	// OneRightIsEnough tells a commit because one branch was prepared while its right was there.
	OneRightIsEnough
	// RightAssumed votes that the right is still there without a look.
	RightAssumed
	// LookWithoutRight looks for branches that an older owner may still count on.
	LookWithoutRight
	// RegressionUnproven gives a final answer about the ids of a successor.
	RegressionUnproven
	// LeaseIsOwnership gives a log up when a lease ends.
	LeaseIsOwnership
	// TakenUnseen takes a log over and does not show that it has an owner who works.
	TakenUnseen
	// SnapshotUncompared takes a log although its owner has replaced what was read of it.
	SnapshotUncompared
	// SnapshotReturns lets a late request bring an older snapshot back.
	SnapshotReturns
	// SetBackContinued leaves a log that was set back to the next owner.
	SetBackContinued
	// AnyCluster believes the answers of another cluster than that of the log.
	AnyCluster
	// LossOutgrown measures a log that was set back by what it has grown to since.
	LossOutgrown
	// VanishedEpoch takes an epoch that the log has lost for that of a newer owner.
	VanishedEpoch
	// AlarmUnproven notifies operators of the branches of a successor.
	AlarmUnproven
	// OpenIsRefused answers an open commit with the refusal that cut it off.
	OpenIsRefused
	// MadeBeforeMoved makes a log at its new place while the old one still has it.
	MadeBeforeMoved
	// EpochReturns lets a log come back with the epoch of an owner that may still run.
	EpochReturns
	// ResolvedUnlogged carries out an operator's order before it is durable.
	ResolvedUnlogged
	// ResolvedSilently records no contradiction of an operator's order to the log.
	ResolvedSilently
	// SlotsUncounted prepares branches without regard to the slots that others have.
	SlotsUncounted
	// LostPresumed rolls back what a lost log has left and nothing proves.
	LostPresumed
	// AnyoneDecides lets each client act on the transactions of all others.
	AnyoneDecides
	// KeyOfAnyone answers a client by the transaction of another one that has the same key.
	KeyOfAnyone
	// AuditToldEarly tells an operator of an act before it is on record.
	AuditToldEarly
	// AnyoneCoordinates lets each process with a certificate act as a coordinator.
	AnyoneCoordinates
	// OrderUnfenced orders about a lost log as of the epoch that is known of it.
	OrderUnfenced
	// WorkingUnseen replaces a log on which a coordinator works.
	WorkingUnseen
	// AnyEmail takes an email address for a name that its issuer has not verified.
	AnyEmail
	// ReturnedErrorIsYes votes for the work of a web handler that has returned an error.
	ReturnedErrorIsYes
	// RaisedWithin raises the token of a lock in the transaction that works under it.
	RaisedWithin
	// FenceUnshared checks the token of a lock, and lets others raise it before the end.
	FenceUnshared
	// LeaseCountedLate counts the lease of a lock from the arrival of the answer.
	LeaseCountedLate
	// DeadlockPresumed ends a deadlock that may be over already.
	DeadlockPresumed
	// HalfRead accepts snapshots of which one lacks a transaction that another one shows.
	HalfRead
	// ReadDelegateUnawaited takes a transaction for undecided that its delegate may have decided.
	ReadDelegateUnawaited
	// ReadUnordered accepts snapshots without a transaction that another one may have followed.
	ReadUnordered
	// ReadTokenUnchecked accepts the token of a read from before what is remembered.
	ReadTokenUnchecked
	// ReadEpochUnchecked accepts the token of another epoch.
	ReadEpochUnchecked
	// ReaderHasWritten looks for the changes of a branch that has none.
	ReaderHasWritten
	// ReadUnproven accepts snapshots without the proof that this coordinator still owns the log.
	ReadUnproven
	// ReadAfterLoss reads from a database that has lost commits in a failover.
	ReadAfterLoss
	// SnapshotsUnchecked reads whatever snapshots it has opened.
	SnapshotsUnchecked
	// LookedAtOnce takes snapshots for those of one moment that were opened one after the other.
	LookedAtOnce
	// AcknowledgedUnseen leaves out of a strict read what is decided and not applied.
	AcknowledgedUnseen
	// ReplicaAnyhow reads at a replica that lacks what its reader has seen.
	ReplicaAnyhow
	// TimelineIgnored compares positions in the log from before and after a failover.
	TimelineIgnored
	// DeadlockByHearsay ends a transaction because of what another client says.
	DeadlockByHearsay
	// ReaderWaits lets a client that may only read say what a transaction waits for.
	ReaderWaits
	// WaitsUnshared lets one client use up the room for waits.
	WaitsUnshared
	// AnySessionWaits shows a client what the sessions of others wait for.
	AnySessionWaits
	// AnySessionEnds ends a session of MariaDB by its number alone.
	AnySessionEnds
	// LockToldEarly tells a holder of its lock before the grant is durable.
	LockToldEarly
	// TokensForgotten counts the tokens of locks from the beginning in each epoch.
	TokensForgotten
	// TokensStay begins above the last token of the log, whatever the clock says.
	TokensStay
	// LockEndsWithDecision gives the lock of a transaction on before its branches are committed.
	LockEndsWithDecision
	// LeaseGoesOn lets the leases of an epoch go on in the next one.
	LeaseGoesOn
	// RenewalUnproven answers a renewal without a proof that the log is still owned.
	RenewalUnproven
	// LockOfAnyone lets each client renew and release the locks of all others.
	LockOfAnyone
	// UnusedAnyhow forgets a transaction that its client calls unused although it commits.
	UnusedAnyhow
	// ResourceOversleeps looks at a resource only when something has happened there.
	ResourceOversleeps
	// SnapshotGoesOn writes a snapshot with outcomes from after its place in the log.
	SnapshotGoesOn
	// RepeatedOrderRefused refuses an operator's order whose first copy is being written.
	RepeatedOrderRefused
	// UnansweredIsUndone takes a change whose answer was lost for one that was not made.
	UnansweredIsUndone
	// LockEndsEarly answers that a lock is lost or released before that is durable.
	LockEndsEarly
	// FullIsUnpublished believes that a snapshot is not the log's if etcd has reported no space.
	FullIsUnpublished
)
