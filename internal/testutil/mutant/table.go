package mutant

// The mutants, by what they break.
const (
	// NoLog decides without a record.
	NoLog ID = "NO_LOG"
	// AckBeforeLog tells the client before the record is durable.
	AckBeforeLog ID = "ACK_BEFORE_LOG"
	// Phase2BeforeDurable sends COMMIT before the record is durable.
	Phase2BeforeDurable ID = "PHASE2_BEFORE_COMMIT_DURABLE"
	// CommitOnMissingVote takes a branch without a vote for one that only read.
	CommitOnMissingVote ID = "COMMIT_ON_MISSING_VOTE"
	// VoteIdentityUnchecked takes a Yes from another database.
	VoteIdentityUnchecked ID = "VOTE_IDENTITY_UNCHECKED"
	// SoftNoIsDefinitive takes an unknown vote for a No.
	SoftNoIsDefinitive ID = "SOFT_NO_IS_DEFINITIVE"
	// AbortWhileAppending rolls back while the decision is on its way to the disk.
	AbortWhileAppending ID = "ABORT_WHILE_APPENDING"
	// AbortOnLogError tells a client that a failed append is a rollback.
	AbortOnLogError ID = "ABORT_ON_LOG_ERROR"
	// HeuristicTimeout gives up a prepared branch that has waited for long.
	HeuristicTimeout ID = "HEURISTIC"
	// ForgetEarly ends a transaction whose branches are not all finished.
	ForgetEarly ID = "FORGET_EARLY"
	// ClosedEarly lets an operator close a transaction that has a branch which may still end.
	ClosedEarly ID = "CLOSED_EARLY"
	// ClosedUnseen lets an operator close one whose branches no listing has shown to have ended.
	ClosedUnseen ID = "CLOSED_UNSEEN"
	// ClosedToldEarly tells that a transaction is closed before that is durable.
	ClosedToldEarly ID = "CLOSED_TOLD_EARLY"
	// ClosedIsEnded goes on with branches of a transaction that an operator has closed.
	ClosedIsEnded ID = "CLOSED_IS_ENDED"
	// ListingForgotten keeps nothing of what a listing shows of branches that have not voted.
	ListingForgotten ID = "LISTING_FORGOTTEN"
	// OrphanUnasked does not ask how an orphan ended that is gone before it was rolled back.
	OrphanUnasked ID = "ORPHAN_UNASKED"
	// KeptUnwritten lets the low-water mark pass a heuristic transaction without a record of it.
	KeptUnwritten ID = "KEPT_UNWRITTEN"
	// HeuristicHoldsAll keeps every outcome that is newer than that of a heuristic transaction.
	HeuristicHoldsAll ID = "HEURISTIC_HOLDS_ALL"
	// NotFoundIsOK takes a branch that is gone for a committed one.
	NotFoundIsOK ID = "NOTFOUND_IS_OK"
	// RecoverCommit commits what is prepared and has no record.
	RecoverCommit ID = "RECOVER_COMMIT"
	// ResumeVoting lets votes of an older epoch decide.
	ResumeVoting ID = "RESUME_VOTING"
	// NoSweep never looks for orphans.
	NoSweep ID = "NO_SWEEP"
	// SweepInFlight takes a running transaction's branch for an orphan.
	SweepInFlight ID = "SWEEP_INFLIGHT"
	// OldLogInBlock presumes abort for names that the log has never handed out.
	OldLogInBlock ID = "OLD_LOG_IN_BLOCK"
	// HoleUnnoticed presumes abort for names of a lost epoch until their loss is on the disk.
	HoleUnnoticed ID = "HOLE_UNNOTICED"
	// NoLeap begins an epoch with the sequence after the last one that the log knows of.
	NoLeap ID = "NO_LEAP"
	// ForeignIsOurs presumes abort for names of another log.
	ForeignIsOurs ID = "FOREIGN_IS_OURS"
	// IDAboveHighWater hands out sequences before they are durably reserved.
	IDAboveHighWater ID = "ID_ABOVE_HIGHWATER"
	// KeyNotLogged leaves the idempotency key out of the record.
	KeyNotLogged ID = "KEY_NOT_LOGGED"
	// AbortUnwritten tells an abort, and rolls back, although an intent may be durable.
	AbortUnwritten ID = "UNLOGGED_ABORT"
	// ImpliedUnwritten tells a commit before its intent is durable.
	ImpliedUnwritten ID = "IMPLICIT_ACK_WITHOUT_INTENT"
	// ReadOnlyImplied tells a commit although a branch of its intent has nothing prepared.
	ReadOnlyImplied ID = "IMPLICIT_ACK_WITH_READER"
	// ImpliedWithoutConfirm tells a commit without knowing who owns the log by now.
	ImpliedWithoutConfirm ID = "IMPLICIT_ACK_WITHOUT_CONFIRM"
	// GoneIsNeverPrepared takes a branch that a failover has lost for one that never was.
	GoneIsNeverPrepared ID = "GONE_IS_NEVER_PREPARED"
	// OnePhaseUnlogged commits in one phase without the record before.
	OnePhaseUnlogged ID = "ONE_PHASE_UNLOGGED"
	// OnePhaseDenied records an abort of what an inquiry has found committed in one phase.
	OnePhaseDenied ID = "ONE_PHASE_DENIED"
	// OnePhaseToldEarly tells a commit in one phase before its record is durable.
	OnePhaseToldEarly ID = "ONE_PHASE_TOLD_EARLY"
	// FenceIgnored lets a deposed coordinator act.
	FenceIgnored ID = "FENCE_IGNORED"
	// NoDeadline never rolls back an abandoned transaction.
	NoDeadline ID = "NO_DEADLINE"
	// NoLimit takes on work for a dead resource without end.
	NoLimit ID = "NO_LIMIT"
	// RoomIgnored takes on work while the disk is full.
	RoomIgnored ID = "ROOM_IGNORED"
	// DownForAll stops asking every resource when one does not answer.
	DownForAll ID = "DOWN_FOR_ALL"
	// ReadyUnread starts without reading what the log holds.
	ReadyUnread ID = "READY_UNREAD"
	// GivesUp stops asking a resource that has failed some times.
	GivesUp ID = "GIVES_UP"
	// SnapshotOfTheTail labels a snapshot with what is durable instead of what it holds.
	SnapshotOfTheTail ID = "SNAPSHOT_OF_THE_TAIL"
	// StallUnnoticed calls a coordinator healthy whose disk has stopped.
	StallUnnoticed ID = "STALL_UNNOTICED"
	// EmptyLogIsFresh makes a log in an empty directory at start.
	EmptyLogIsFresh ID = "EMPTY_LOG_IS_FRESH"
	// FsyncRetry tries a failed sync again and believes it.
	FsyncRetry ID = "FSYNC_RETRY"
	// TruncateOnAnyCRCError takes every damaged frame for a torn one.
	TruncateOnAnyCRCError ID = "TRUNCATE_ON_ANY_CRC_ERROR"
	// PageCacheTrust believes the last frame without writing it again.
	PageCacheTrust ID = "PAGE_CACHE_TRUST"
	// TailNotZeroed leaves what is after a cut.
	TailNotZeroed ID = "TAIL_NOT_ZEROED"
	// UnknownRecordSkipped reads over a record that a newer version wrote.
	UnknownRecordSkipped ID = "UNKNOWN_RECORD_SKIPPED"
	// VoteBeforeDurable votes Yes before the branch is on the disk.
	VoteBeforeDurable ID = "VOTE_BEFORE_DURABLE"
	// RowsUnchecked lets a statement affect another number of rows than it must.
	RowsUnchecked ID = "ROWS_UNCHECKED"
	// UncountedIsUnknown leaves a vote open although the rows that matter were never counted.
	UncountedIsUnknown ID = "UNCOUNTED_IS_UNKNOWN"
	// OwnerUnchecked prepares a branch whatever role it belongs to.
	OwnerUnchecked ID = "OWNER_UNCHECKED"
	// BackendUnasked believes that a known backend is still as it was.
	BackendUnasked ID = "BACKEND_UNASKED"
	// RollbackTag takes PREPARE's answer ROLLBACK for success.
	RollbackTag ID = "ROLLBACK_TAG"
	// WarningIsFine takes a PREPARE that may not be replicated for a Yes.
	WarningIsFine ID = "WARNING_IS_FINE"
	// DupGIDIgnored takes a name that is in use for a Yes.
	DupGIDIgnored ID = "DUP_GID_IGNORED"
	// XIDNullIsReadOnly takes a transaction without a number for one that only read.
	XIDNullIsReadOnly ID = "XID_NULL_IS_READONLY"
	// TimeoutMeansAborted tells an application that an unanswered commit was rolled back.
	TimeoutMeansAborted ID = "TIMEOUT_MEANS_ABORTED"
	// ClientRollsBack finishes prepared branches from the application after Commit was sent.
	ClientRollsBack ID = "CLIENT_ROLLS_BACK_AFTER_COMMIT_SENT"
	// EndedBranchReopened runs statements outside of any transaction.
	EndedBranchReopened ID = "ENDED_BRANCH_REOPENED"
	// UnheardCommits leaves it to the coordinator to look for a vote that its client never got.
	UnheardCommits ID = "UNHEARD_COMMITS"
	// PartsShare gives the parts of a transaction one branch at a resource.
	PartsShare ID = "PARTS_SHARE"
	// PartsLate lets a process enlist after Commit has closed the set of branches.
	PartsLate ID = "PARTS_LATE"
	// PartsAnnounced writes an intent down that lists branches of others.
	PartsAnnounced ID = "PARTS_ANNOUNCED"
	// FailedCallForgotten lets a transaction commit although a call within it failed.
	FailedCallForgotten ID = "FAILED_CALL_FORGOTTEN"
	// CallUnderWay lets one commit while a call within it has not ended.
	CallUnderWay ID = "CALL_UNDER_WAY"
	// NoTrailerIsYes takes a call without votes for one that did nothing.
	NoTrailerIsYes ID = "NO_TRAILER_IS_YES"
	// StatusPresumed answers 200 for a handler that has written nothing yet.
	StatusPresumed ID = "STATUS_PRESUMED"
	// OutcomeUnread takes every call of gRPC and Connect for a success that has the status 200.
	OutcomeUnread ID = "OUTCOME_UNREAD"
	// VotesCopied sends the votes home that a handler has copied from another answer.
	VotesCopied ID = "VOTES_COPIED"
	// LaterHandlerIsYes votes for a handler that has not run yet.
	LaterHandlerIsYes ID = "LATER_HANDLER_IS_YES"
	// HiddenErrorIsYes sends the votes of a part that has failed without a No.
	HiddenErrorIsYes ID = "HIDDEN_ERROR_IS_YES"
	// DelegateUnwritten tells of a transaction whose delegate is not on the disk yet.
	DelegateUnwritten ID = "DELEGATE_UNWRITTEN"
	// DelegatePresumed calls one off without asking for its marker.
	DelegatePresumed ID = "DELEGATE_PRESUMED"
	// DelegateDecidesFirst commits the delegate's branch while the others prepare.
	DelegateDecidesFirst ID = "DELEGATE_DECIDES_FIRST"
	// DelegateAsynchronous lets a marker be seen that is not on the disk.
	DelegateAsynchronous ID = "DELEGATE_ASYNCHRONOUS"
	// DelegateAnywhen commits with a marker on a timeline that the coordinator has not seen.
	DelegateAnywhen ID = "DELEGATE_ANYWHEN"
	// MarkerOnlyRead looks for a marker and writes none.
	MarkerOnlyRead ID = "MARKER_ONLY_READ"
	// MarkerLossUnnoticed takes a marker that a failover has lost for one that never was.
	MarkerLossUnnoticed ID = "MARKER_LOSS_UNNOTICED"
	// MarkerRemovedEarly removes the markers of transactions that have not ended.
	MarkerRemovedEarly ID = "MARKER_REMOVED_EARLY"
	// RemovedBeforeSent removes a message before its broker has stored it.
	RemovedBeforeSent ID = "REMOVED_BEFORE_SENT"
	// WritersNotAwaited moves the relay's watermark past messages that are yet to be committed.
	WritersNotAwaited ID = "WRITERS_NOT_AWAITED"
	// IDBeforeLock draws the id of a message before the transaction has the lock of its key.
	IDBeforeLock ID = "ID_BEFORE_LOCK"
	// ReceivedApart remembers a received message in a separate transaction.
	ReceivedApart ID = "RECEIVED_APART"
	// LatePrepareTaken forgets a rollback that came before the branch's work.
	LatePrepareTaken ID = "LATE_PREPARE_TAKEN"
	// FenceNotKept lets a coordinator in without remembering its epoch.
	FenceNotKept ID = "FENCE_NOT_KEPT"
	// EndBeforeEffect notes that a branch is committed before its service has committed it.
	EndBeforeEffect ID = "END_BEFORE_EFFECT"
	// PrepareUnannounced asks a service to prepare before the journal says so.
	PrepareUnannounced ID = "PREPARE_UNANNOUNCED"
	// OwnerIgnored goes on with a journal that another process has taken over.
	OwnerIgnored ID = "OWNER_IGNORED"
	// SeenOnce acts on what a branch was before the transaction.
	SeenOnce ID = "SEEN_ONCE"
	// BrokenStreamKept keeps the session of a client that has left in the middle of its work.
	BrokenStreamKept ID = "BROKEN_STREAM_KEPT"
	// SessionOutlivesEpoch leaves the sessions of an older epoch alone.
	SessionOutlivesEpoch ID = "SESSION_OUTLIVES_EPOCH"
	// PreparedWhileRunning prepares a session one of whose statements has not ended.
	PreparedWhileRunning ID = "PREPARED_WHILE_RUNNING"
	// OwnerUnasked names a resource in a transaction before it has said who must own its branches.
	OwnerUnasked ID = "OWNER_UNASKED"
	// StatementLogIsFine prepares branches at a MariaDB whose binary log holds statements.
	StatementLogIsFine ID = "STATEMENT_LOG_IS_FINE"
	// OldMariaDBIsFine prepares branches at a MariaDB that loses them with their session.
	OldMariaDBIsFine ID = "OLD_MARIADB_IS_FINE"
	// FailedSyncForgiven goes on with a store after any error of its disk.
	FailedSyncForgiven ID = "FAILED_SYNC_FORGIVEN"
	// TableAfterSnapshot leaves keys out of a snapshot whose table is not written yet.
	TableAfterSnapshot ID = "TABLE_AFTER_SNAPSHOT"
	// KeysLeaveEarly forgets the keys that are on their way to a table.
	KeysLeaveEarly ID = "KEYS_LEAVE_EARLY"
	// LookedOnce takes a look at the tables for true although keys have moved since.
	LookedOnce ID = "LOOKED_ONCE"
	// TableDroppedEarly forgets tables whose keys are still retained.
	TableDroppedEarly ID = "TABLE_DROPPED_EARLY"
	// KeysUnfenced lets a deposed owner write and remove rows of keys.
	KeysUnfenced ID = "KEYS_UNFENCED"
	// KeysLateWriteWins takes the oldest of several tables with one number.
	KeysLateWriteWins ID = "KEYS_LATE_WRITE_WINS"
	// KeysAtAnyServer changes rows of keys at another server than that of the log.
	KeysAtAnyServer ID = "KEYS_AT_ANY_SERVER"
	// KeysIDReused gives all tables of a slot the same id.
	KeysIDReused ID = "KEYS_ID_REUSED"
	// KeysPartCounts takes a table whose write was interrupted.
	KeysPartCounts ID = "KEYS_PART_COUNTS"
	// KeysWithoutBarrier lets a replaced primary say which tables there are.
	KeysWithoutBarrier ID = "KEYS_WITHOUT_BARRIER"
	// KeysMissBelieved lets a replaced primary say that rows of keys are missing.
	KeysMissBelieved ID = "KEYS_MISS_BELIEVED"
	// KeyUnknownIsNew takes a key for new if its lookup has no answer.
	KeyUnknownIsNew ID = "KEY_UNKNOWN_IS_NEW"
	// KeysLeftBehind moves a log without its tables.
	KeysLeftBehind ID = "KEYS_LEFT_BEHIND"
	// KeysShareSessions looks keys up in the sessions of the appends.
	KeysShareSessions ID = "KEYS_SHARE_SESSIONS"
	// KeysDeleted removes rows of keys by DELETE.
	KeysDeleted ID = "KEYS_DELETED"
	// RightsNotAwaited recovers before every resource refuses older epochs.
	RightsNotAwaited ID = "RIGHTS_NOT_AWAITED"
	// WitnessUnheard goes on with a log that its witness has seen further.
	WitnessUnheard ID = "WITNESS_UNHEARD"
	// WitnessObjectionUnread takes a log over without comparing it with the resources.
	WitnessObjectionUnread ID = "WITNESS_OBJECTION_UNREAD"
	// WitnessOwnServerCounts counts a witness on the log's own server.
	WitnessOwnServerCounts ID = "WITNESS_OWN_SERVER_COUNTS"
	// WitnessDownIsAbsent takes a resource that fails for one that is not set up.
	WitnessDownIsAbsent ID = "WITNESS_DOWN_IS_ABSENT"
	// WitnessSilenceAgrees goes on when no witness has answered.
	WitnessSilenceAgrees ID = "WITNESS_SILENCE_AGREES"
	// WitnessLateOutgrown shows a witness that was down only the present end of the log.
	WitnessLateOutgrown ID = "WITNESS_LATE_OUTGROWN"
	// WitnessHangAwaited waits for a resource that hangs although another has answered.
	WitnessHangAwaited ID = "WITNESS_HANG_AWAITED"
	// WitnessRaceAtStandby ends a standby whose read of the log the owner has overtaken.
	WitnessRaceAtStandby ID = "WITNESS_RACE_AT_STANDBY"
	// WitnessRaceAtOpen does the same when the log is opened.
	WitnessRaceAtOpen ID = "WITNESS_RACE_AT_OPEN"
	// InitReplacesLog lets gavel init make a new log although there was one.
	InitReplacesLog ID = "INIT_REPLACES_LOG"
	// WitnessLowered overwrites the row of a witness with an older position.
	WitnessLowered ID = "WITNESS_LOWERED"
	// WitnessUnreplicated ignores the warning that the standby lacks the write of a witness.
	WitnessUnreplicated ID = "WITNESS_UNREPLICATED"
	// WitnessSameEpochIsRace takes a lost epoch with the present number for an overtaken call.
	WitnessSameEpochIsRace ID = "WITNESS_SAME_EPOCH_IS_RACE"
	// WitnessTwinExcuses drops the objection of a database that has two names.
	WitnessTwinExcuses ID = "WITNESS_TWIN_EXCUSES"
	// AdoptedPresumed rolls back what an adopted log had not decided, without an operator's word.
	AdoptedPresumed ID = "ADOPTED_PRESUMED"
	// SetBackRetried lets a log be opened again that a resource has seen further.
	SetBackRetried ID = "SET_BACK_RETRIED"
	// TakenFromAnyone takes a log from another owner than the one that was read.
	TakenFromAnyone ID = "TAKEN_FROM_ANYONE"
	// ReadBeforeTake leaves out what the older owner appended before it was deposed.
	ReadBeforeTake ID = "READ_BEFORE_TAKE"
	// AppendUnfenced appends to a log without asking who owns it.
	AppendUnfenced ID = "APPEND_UNFENCED"
	// AppendRepeated writes a frame again when its request arrives twice.
	AppendRepeated ID = "APPEND_REPEATED"
	// LossUnnoticed appends to a log that has lost its last frame.
	LossUnnoticed ID = "LOSS_UNNOTICED"
	// LastFrameDropped deletes the frame that an append on its way relies on.
	LastFrameDropped ID = "LAST_FRAME_DROPPED"
	// LSNIsRevision takes the revision of etcd for the end of the log.
	LSNIsRevision ID = "LSN_IS_REVISION"
	// ConfirmSerializable reads the owner of a log from a member that lags.
	ConfirmSerializable ID = "CONFIRM_SERIALIZABLE"
	// ConfirmUnasked confirms the ownership of a log before etcd has answered.
	ConfirmUnasked ID = "CONFIRM_UNASKED"
	// ConfirmLate lets a frame confirm what was asked after it was written.
	ConfirmLate ID = "CONFIRM_LATE"
	// OrdersOverlap takes an operator's order while another one is written to the log.
	OrdersOverlap ID = "ORDERS_OVERLAP"
	// OrderBelieved takes an operator's order for the way in which a branch ended.
	OrderBelieved ID = "ORDER_BELIEVED"
	// OneRightIsEnough tells a commit because one branch was prepared while its right was there.
	OneRightIsEnough ID = "ONE_RIGHT_IS_ENOUGH"
	// RightAssumed votes that the right is still there without a look.
	RightAssumed ID = "RIGHT_ASSUMED"
	// LookWithoutRight looks for branches that an older owner may still count on.
	LookWithoutRight ID = "LOOK_WITHOUT_RIGHT"
	// RegressionUnproven gives a final answer about the ids of a successor.
	RegressionUnproven ID = "REGRESSION_UNPROVEN"
	// LeaseIsOwnership gives a log up when a lease ends.
	LeaseIsOwnership ID = "LEASE_IS_OWNERSHIP"
	// PGReadsBeforeLock checks conditions in the snapshot from before the wait for the head row.
	PGReadsBeforeLock ID = "PG_READS_BEFORE_LOCK"
	// PGPausedSessionKept waits for a session whose process has stopped inside a call.
	PGPausedSessionKept ID = "PG_PAUSED_SESSION_KEPT"
	// PGVisibleIsDurable does not wait for the standby if the conditions fail.
	PGVisibleIsDurable ID = "PG_VISIBLE_IS_DURABLE"
	// PGReadWithoutBarrier answers a read without a synchronous write.
	PGReadWithoutBarrier ID = "PG_READ_WITHOUT_BARRIER"
	// PGWarningIgnored takes a cancelled wait for the standby for an acknowledgement.
	PGWarningIgnored ID = "PG_WARNING_IGNORED"
	// PGCallAbandoned closes the connection of a call whose caller has left.
	PGCallAbandoned ID = "PG_CALL_ABANDONED"
	// PGFailoverUndeclared goes on after a failover that is not declared lossless.
	PGFailoverUndeclared ID = "PG_FAILOVER_UNDECLARED"
	// PGWitnessIgnored goes on after a failover whatever the witnesses answer.
	PGWitnessIgnored ID = "PG_WITNESS_IGNORED"
	// PGOldTimelineUsed returns to a primary that was replaced.
	PGOldTimelineUsed ID = "PG_OLD_TIMELINE_USED"
	// PGHeadUpdated leaves an old version of the head row with each append.
	PGHeadUpdated ID = "PG_HEAD_UPDATED"
	// OutageDeposesOwner takes a log whose lease has run out while its server was down.
	OutageDeposesOwner ID = "OUTAGE_DEPOSES_OWNER"
	// PGStandbyUnprompted lets a commit wait for the next periodic reply of the standby.
	PGStandbyUnprompted ID = "PG_STANDBY_UNPROMPTED"
	// OwnerOfOtherKind lets a coordinator be the standby of replicas, which cannot reach it.
	OwnerOfOtherKind ID = "OWNER_OF_OTHER_KIND"
	// BackoffIgnoresVacancy keeps a deposed process from competing while the log has no owner.
	BackoffIgnoresVacancy ID = "BACKOFF_IGNORES_VACANCY"
	// InitAfterFailedRead creates a log without asking the witnesses, if its first read fails.
	InitAfterFailedRead ID = "INIT_AFTER_FAILED_READ"
	// AcceptGrowsLostLog appends an audit entry to a log against which a witness objects.
	AcceptGrowsLostLog ID = "ACCEPT_GROWS_LOST_LOG"
	// TakenUnseen takes a log over and does not show that it has an owner who works.
	TakenUnseen ID = "TAKEN_UNSEEN"
	// SnapshotUncompared takes a log although its owner has replaced what was read of it.
	SnapshotUncompared ID = "SNAPSHOT_UNCOMPARED"
	// SnapshotReturns lets a late request bring an older snapshot back.
	SnapshotReturns ID = "SNAPSHOT_RETURNS"
	// SetBackContinued leaves a log that was set back to the next owner.
	SetBackContinued ID = "SET_BACK_CONTINUED"
	// AnyCluster believes the answers of another cluster than that of the log.
	AnyCluster ID = "ANY_CLUSTER"
	// LossOutgrown measures a log that was set back by what it has grown to since.
	LossOutgrown ID = "LOSS_OUTGROWN"
	// VanishedEpoch takes an epoch that the log has lost for that of a newer owner.
	VanishedEpoch ID = "VANISHED_EPOCH"
	// AlarmUnproven notifies operators of the branches of a successor.
	AlarmUnproven ID = "ALARM_UNPROVEN"
	// OpenIsRefused answers an open commit with the refusal that cut it off.
	OpenIsRefused ID = "OPEN_IS_REFUSED"
	// MadeBeforeMoved makes a log at its new place while the old one still has it.
	MadeBeforeMoved ID = "MADE_BEFORE_MOVED"
	// EpochReturns lets a log come back with the epoch of an owner that may still run.
	EpochReturns ID = "EPOCH_RETURNS"
	// ResolvedUnlogged carries out an operator's order before it is durable.
	ResolvedUnlogged ID = "RESOLVED_UNLOGGED"
	// ResolvedSilently records no contradiction of an operator's order to the log.
	ResolvedSilently ID = "RESOLVED_SILENTLY"
	// SlotsUncounted prepares branches without regard to the slots that others have.
	SlotsUncounted ID = "SLOTS_UNCOUNTED"
	// LostPresumed rolls back what a lost log has left and nothing proves.
	LostPresumed ID = "LOST_PRESUMED"
	// AnyoneDecides lets each client act on the transactions of all others.
	AnyoneDecides ID = "ANYONE_DECIDES"
	// KeyOfAnyone answers a client by the transaction of another one that has the same key.
	KeyOfAnyone ID = "KEY_OF_ANYONE"
	// AuditToldEarly tells an operator of an act before it is on record.
	AuditToldEarly ID = "AUDIT_TOLD_EARLY"
	// AnyoneCoordinates lets each process with a certificate act as a coordinator.
	AnyoneCoordinates ID = "ANYONE_COORDINATES"
	// OrderUnfenced orders about a lost log as of the epoch that is known of it.
	OrderUnfenced ID = "ORDER_UNFENCED"
	// WorkingUnseen replaces a log on which a coordinator works.
	WorkingUnseen ID = "WORKING_UNSEEN"
	// AnyEmail takes an email address for a name that its issuer has not verified.
	AnyEmail ID = "ANY_EMAIL"
	// ReturnedErrorIsYes votes for the work of a web handler that has returned an error.
	ReturnedErrorIsYes ID = "RETURNED_ERROR_IS_YES"
	// RaisedWithin raises the token of a lock in the transaction that works under it.
	RaisedWithin ID = "RAISED_WITHIN"
	// FenceUnshared checks the token of a lock, and lets others raise it before the end.
	FenceUnshared ID = "FENCE_UNSHARED"
	// LeaseCountedLate counts the lease of a lock from the arrival of the answer.
	LeaseCountedLate ID = "LEASE_COUNTED_LATE"
	// DeadlockPresumed ends a deadlock that may be over already.
	DeadlockPresumed ID = "DEADLOCK_PRESUMED"
	// HalfRead accepts snapshots of which one lacks a transaction that another one shows.
	HalfRead ID = "HALF_READ"
	// ReadDelegateUnawaited takes a transaction for undecided that its delegate may have decided.
	ReadDelegateUnawaited ID = "READ_DELEGATE_UNAWAITED"
	// ReadUnordered accepts snapshots without a transaction that another one may have followed.
	ReadUnordered ID = "READ_UNORDERED"
	// ReadTokenUnchecked accepts the token of a read from before what is remembered.
	ReadTokenUnchecked ID = "READ_TOKEN_UNCHECKED"
	// ReadEpochUnchecked accepts the token of another epoch.
	ReadEpochUnchecked ID = "READ_EPOCH_UNCHECKED"
	// ReaderHasWritten looks for the changes of a branch that has none.
	ReaderHasWritten ID = "READER_HAS_WRITTEN"
	// ReadUnproven accepts snapshots without the proof that this coordinator still owns the log.
	ReadUnproven ID = "READ_UNPROVEN"
	// ReadAfterLoss reads from a database that has lost commits in a failover.
	ReadAfterLoss ID = "READ_AFTER_LOSS"
	// SnapshotsUnchecked reads whatever snapshots it has opened.
	SnapshotsUnchecked ID = "SNAPSHOTS_UNCHECKED"
	// LookedAtOnce takes snapshots for those of one moment that were opened one after the other.
	LookedAtOnce ID = "LOOKED_AT_ONCE"
	// AcknowledgedUnseen leaves out of a strict read what is decided and not applied.
	AcknowledgedUnseen ID = "ACKNOWLEDGED_UNSEEN"
	// ReplicaAnyhow reads at a replica that lacks what its reader has seen.
	ReplicaAnyhow ID = "REPLICA_ANYHOW"
	// TimelineIgnored compares positions in the log from before and after a failover.
	TimelineIgnored ID = "TIMELINE_IGNORED"
	// DeadlockByHearsay ends a transaction because of what another client says.
	DeadlockByHearsay ID = "DEADLOCK_BY_HEARSAY"
	// ReaderWaits lets a client that may only read say what a transaction waits for.
	ReaderWaits ID = "READER_WAITS"
	// WaitsUnshared lets one client use up the room for waits.
	WaitsUnshared ID = "WAITS_UNSHARED"
	// AnySessionWaits shows a client what the sessions of others wait for.
	AnySessionWaits ID = "ANY_SESSION_WAITS"
	// AnySessionEnds ends a session of MariaDB by its number alone.
	AnySessionEnds ID = "ANY_SESSION_ENDS"
	// LockToldEarly tells a holder of its lock before the grant is durable.
	LockToldEarly ID = "LOCK_TOLD_EARLY"
	// TokensForgotten counts the tokens of locks from the beginning in each epoch.
	TokensForgotten ID = "TOKENS_FORGOTTEN"
	// TokensStay begins above the last token of the log, whatever the clock says.
	TokensStay ID = "TOKENS_STAY"
	// LockEndsWithDecision gives the lock of a transaction on before its branches are committed.
	LockEndsWithDecision ID = "LOCK_ENDS_WITH_DECISION"
	// LeaseGoesOn lets the leases of an epoch go on in the next one.
	LeaseGoesOn ID = "LEASE_GOES_ON"
	// RenewalUnproven answers a renewal without a proof that the log is still owned.
	RenewalUnproven ID = "RENEWAL_UNPROVEN"
	// LockOfAnyone lets each client renew and release the locks of all others.
	LockOfAnyone ID = "LOCK_OF_ANYONE"
	// AcceptOverrules lets gavel log accept go on although a witness objects.
	AcceptOverrules ID = "ACCEPT_OVERRULES"
	// AcceptAsksSome lets gavel log accept ask only the resources that were named.
	AcceptAsksSome ID = "ACCEPT_ASKS_SOME"
	// AcceptSkipsSidecars keeps gavel log accept from asking sidecars.
	AcceptSkipsSidecars ID = "ACCEPT_SKIPS_SIDECARS"
	// JobUntied leaves the process group of a command running when gavel lock is killed.
	JobUntied ID = "JOB_UNTIED"
	// JobLeftRunning releases the lock of a command whose first process has ended.
	JobLeftRunning ID = "JOB_LEFT_RUNNING"
	// JobOutlastsLease gives a command all of --kill-after, although its lease ends before.
	JobOutlastsLease ID = "JOB_OUTLASTS_LEASE"
	// AtLeastReleased releases a lock within the time of LockAtLeast.
	AtLeastReleased ID = "AT_LEAST_RELEASED"
	// AtLeastUnrecorded asks for a first lease that is shorter than LockAtLeast.
	AtLeastUnrecorded ID = "AT_LEAST_UNRECORDED"
	// UnusedAnyhow forgets a transaction that its client calls unused although it commits.
	UnusedAnyhow ID = "UNUSED_ANYHOW"
	// ResourceOversleeps looks at a resource only when something has happened there.
	ResourceOversleeps ID = "RESOURCE_OVERSLEEPS"
	// DescribeStarves gives every Describe the same time, however often it has run out of it.
	DescribeStarves ID = "DESCRIBE_STARVES"
	// SnapshotGoesOn writes a snapshot with outcomes from after its place in the log.
	SnapshotGoesOn ID = "SNAPSHOT_GOES_ON"
	// RepeatedOrderRefused refuses an operator's order whose first copy is being written.
	RepeatedOrderRefused ID = "REPEATED_ORDER_REFUSED"
	// UnansweredIsUndone takes a change whose answer was lost for one that was not made.
	UnansweredIsUndone ID = "UNANSWERED_IS_UNDONE"
	// LockEndsEarly answers that a lock is lost or released before that is durable.
	LockEndsEarly ID = "LOCK_ENDS_EARLY"
	// FullIsUnpublished believes that a snapshot is not the log's if etcd has reported no space.
	FullIsUnpublished ID = "FULL_IS_UNPUBLISHED"
	// HousekeepingHidesAll leaves out every commit of a server at which housekeeping has committed.
	HousekeepingHidesAll ID = "HOUSEKEEPING_HIDES_ALL"
	// HousekeepingCounts takes gavel's own writes for local commits.
	HousekeepingCounts ID = "HOUSEKEEPING_COUNTS"
	// DelegateUnheld lets delegates commit during the hold of a read.
	DelegateUnheld ID = "DELEGATE_UNHELD"
	// ActsUngreeted sends orders to a resource at which Hello has failed.
	ActsUngreeted ID = "ACTS_UNGREETED"
	// HeldAttemptOnce gives up a strict read at the first local commit during its hold.
	HeldAttemptOnce ID = "HELD_ATTEMPT_ONCE"
	// LockCacheStale asks InnoDB for lock waits so often that it never refreshes its answer.
	LockCacheStale ID = "LOCK_CACHE_STALE"
	// OtherLogIgnored reads without a look at other logs.
	OtherLogIgnored ID = "OTHER_LOG_IGNORED"
	// ArrivalUnannounced misses a log that comes and goes between two looks.
	ArrivalUnannounced ID = "ARRIVAL_UNANNOUNCED"
	// LockLogUnnamed raises a token without the name of its log.
	LockLogUnnamed ID = "LOCK_LOG_UNNAMED"
	// TokenClockStopped counts tokens from the start of the epoch.
	TokenClockStopped ID = "TOKEN_CLOCK_STOPPED"
	// ForkUncompared takes every higher timeline for progress.
	ForkUncompared ID = "FORK_UNCOMPARED"
	// HistoryUnsaved leaves the positions of commits out of a snapshot.
	HistoryUnsaved ID = "HISTORY_UNSAVED"
	// EpochUnconfirmed acknowledges by the log alone.
	EpochUnconfirmed ID = "EPOCH_UNCONFIRMED"
	// MarkerIgnored presumes abort although a marker says that the transaction committed.
	MarkerIgnored ID = "MARKER_IGNORED"
	// MarkerUnplanned does the same in the plan of gavel recover.
	MarkerUnplanned ID = "MARKER_UNPLANNED"
	// MarkersUnawaited rolls an orphan back before the first listing of a delegate.
	MarkersUnawaited ID = "MARKERS_UNAWAITED"
	// SilenceConfirms acknowledges although no database has answered.
	SilenceConfirms ID = "SILENCE_CONFIRMS"
	// WitnessUnasked acknowledges without a question to the witness.
	WitnessUnasked ID = "WITNESS_UNASKED"
	// DeposedRestarts lets a directory be opened again after its copy has taken over.
	DeposedRestarts ID = "DEPOSED_RESTARTS"
	// LeftLogForgotten reads although another log has left one database in the middle of a commit.
	LeftLogForgotten ID = "LEFT_LOG_FORGOTTEN"
	// BarrierSkipsDecided does not wait for a transaction that is decided.
	BarrierSkipsDecided ID = "BARRIER_SKIPS_DECIDED"
	// BarrierAwaitsUndecided waits for a transaction whose delegate has not committed.
	BarrierAwaitsUndecided ID = "BARRIER_AWAITS_UNDECIDED"
	// BarrierSkipsLookup asks no delegate for its markers.
	BarrierSkipsLookup ID = "BARRIER_SKIPS_LOOKUP"
	// BarrierSkipsHistory does not wait for the listing after a failover.
	BarrierSkipsHistory ID = "BARRIER_SKIPS_HISTORY"
	// BarrierUnproven is passed without the proof of ownership of the log.
	BarrierUnproven ID = "BARRIER_UNPROVEN"
	// BarrierTimelineIgnored takes a vote from another timeline than that of the barrier.
	BarrierTimelineIgnored ID = "BARRIER_TIMELINE_IGNORED"
	// BarrierPartUnchecked takes the vote of a called process that has asked for no barrier.
	BarrierPartUnchecked ID = "BARRIER_PART_UNCHECKED"
	// BarrierSkipsResumed does not wait for transactions from before the first barrier.
	BarrierSkipsResumed ID = "BARRIER_SKIPS_RESUMED"
	// BarrierSkipsResumedDelegate asks only the delegates at which its caller has been.
	BarrierSkipsResumedDelegate ID = "BARRIER_SKIPS_RESUMED_DELEGATE"
	// BarrierByName waits only for the branches under its own name of the database.
	BarrierByName ID = "BARRIER_BY_NAME"
	// AnyKeyIsAReplica accepts every certificate as that of a replica.
	AnyKeyIsAReplica ID = "ANY_KEY_IS_A_REPLICA"
	// CopySharesReplicaKey derives the key of replicas without the id of the log.
	CopySharesReplicaKey ID = "COPY_SHARES_REPLICA_KEY"
	// HandoverAdmitsNone holds new transactions, and their rows, for the whole drain.
	HandoverAdmitsNone ID = "HANDOVER_ADMITS_NONE"
	// HandoverWithoutDrain gives the log up while transactions run.
	HandoverWithoutDrain ID = "HANDOVER_WITHOUT_DRAIN"
	// BarrierIgnoresOtherLog is passed although another log works at the databases.
	BarrierIgnoresOtherLog ID = "BARRIER_IGNORES_OTHER_LOG"
	// LookupTooOld lets a barrier rely on a lookup that began before its call.
	LookupTooOld ID = "LOOKUP_TOO_OLD"
	// LookupFailureIsNone takes a failed lookup for one that has found no marker.
	LookupFailureIsNone ID = "LOOKUP_FAILURE_IS_NONE"
	// LookupElsewhere takes the answer of a resource that leads to another database.
	LookupElsewhere ID = "LOOKUP_ELSEWHERE"
	// FoundMarkerUnawaited does not wait for a transaction whose marker was found.
	FoundMarkerUnawaited ID = "FOUND_MARKER_UNAWAITED"
	// FoundMarkerKeepsDeadline waits for the client of a committed delegate until its deadline.
	FoundMarkerKeepsDeadline ID = "FOUND_MARKER_KEEPS_DEADLINE"
	// IntentAfterBarrier writes an intent for a transaction whose votes have to be checked.
	IntentAfterBarrier ID = "INTENT_AFTER_BARRIER"
	// OnePhaseAfterBarrier commits such a transaction in one phase.
	OnePhaseAfterBarrier ID = "ONE_PHASE_AFTER_BARRIER"
	// UndoneAheadOfRecord overlooks a commit that a failover undoes before COMMIT is durable.
	UndoneAheadOfRecord ID = "UNDONE_AHEAD_OF_RECORD"
	// DelegateTimelineIgnored lets a delegate commit after a branch with barriers has failed over.
	DelegateTimelineIgnored ID = "DELEGATE_TIMELINE_IGNORED"
	// LosslessAssumed uses a server without WAL positions, although nothing was declared.
	LosslessAssumed ID = "LOSSLESS_ASSUMED"
	// StaleTimeline votes with a timeline from before failovers were declared lossless.
	StaleTimeline ID = "STALE_TIMELINE"
	// RecallWithoutPosition believes the number of a transaction at a server that may be restored.
	RecallWithoutPosition ID = "RECALL_WITHOUT_POSITION"
	// ZeroPositionSeen lets a session take the position of a server that has none.
	ZeroPositionSeen ID = "ZERO_POSITION_SEEN"
	// ReaderEndsFirst frees the locks of a branch that only read before the others commit.
	ReaderEndsFirst ID = "READER_ENDS_FIRST"
	// LockHolderUnprepared does not prepare such a branch under read committed over databases.
	LockHolderUnprepared ID = "LOCK_HOLDER_UNPREPARED"
	// BarrierUnasked sends a statement at another database at once.
	BarrierUnasked ID = "BARRIER_UNASKED"
	// BarrierErrorForgotten does not make the transaction roll back.
	BarrierErrorForgotten ID = "BARRIER_ERROR_FORGOTTEN"
	// OpenRowsUncounted asks for no barrier while rows are open at another database.
	OpenRowsUncounted ID = "OPEN_ROWS_UNCOUNTED"
	// CallsUnannounced lets a called process take part without barriers.
	CallsUnannounced ID = "CALLS_UNANNOUNCED"
	// CommitWaitUnreported keeps the wait of a plain COMMIT from the search for deadlocks.
	CommitWaitUnreported ID = "COMMIT_WAIT_UNREPORTED"
	// FirstURLKept never reads the file of a URL again.
	FirstURLKept ID = "FIRST_URL_KEPT"
	// HalfWrittenURLUsed takes the beginning of a URL for a URL.
	HalfWrittenURLUsed ID = "HALF_WRITTEN_URL_USED"
	// CommandForEachConnection shares no run of a password command.
	CommandForEachConnection ID = "COMMAND_FOR_EACH_CONNECTION"
	// RelayFollowsAnyURL sends the messages of any database that a changed file names.
	RelayFollowsAnyURL ID = "RELAY_FOLLOWS_ANY_URL"
	// ConnectionsUnordered lets snapshots take the connections of all pools at once.
	ConnectionsUnordered ID = "CONNECTIONS_UNORDERED"
)
