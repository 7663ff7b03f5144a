// Package protocol implements presumed-abort two-phase commit as a pure state machine. It is not
// an API, and changes without notice. Applications use package client, and package coordinator to
// embed a coordinator.
//
// A driver passes events to [Machine.Step] and performs the effects that [Machine.Ready] returns:
// records to append, and messages and replies to send. The [Machine] does no I/O, reads no clock,
// starts no goroutine, and never exposes map iteration order. Production, exhaustive exploration
// and simulation drive the same code.
//
// # Terms
//
// docs/internals/design.md has the glossary. This package also uses the following terms.
//
// A sequence is the number of a transaction within its log. A hole is a range of sequences that the
// log has skipped, and whose outcomes are unknown.
//
// A part is the set of branches that one process enlists. The client that began the transaction has
// the part "", and each service that joins supplies a part name.
//
// A listing is a resource's list of its prepared branches. A label such as @K names a row of the
// recovery table at [Judge]. An order is an operator's request to commit or roll back a branch.
//
// An opening record is INTENT, ONE_PHASE or DELEGATE. Once it is durable, a missing COMMIT no
// longer means abort.
//
// # A transaction
//
//	     Begin            Commit           all voted, one wrote
//	──▶ ACTIVE ────────▶ PREPARING ───────────────────────▶ DECIDING
//	      │  ▲ Enlist        │                                  │ COMMIT is on its way to the
//	      │  └──┘            │ a No, a deadline, a client       │ disk: nothing may abort it
//	      ▼                  ▼                                  ▼ Persisted: the commit point
//	   ROLLING_BACK ◀────────┘                              COMMITTING ──▶ COMMITTED
//	      │ each branch gone, or left to the sweep              │            (END, lazily)
//	      ▼                                                     ▼ a branch ended otherwise
//	   ROLLED_BACK                                          HEURISTIC ──an operator──▶ CLOSED
//
// # A branch
//
//	ENLISTED ──Yes──▶ PREPARED ──COMMIT PREPARED──▶ COMMITTED
//	   │                 │ └──proof of the opposite──▶ HEURISTIC_ROLLBACK
//	   │                 │ └──gone without proof─────▶ HEURISTIC_HAZARD
//	   ├──ReadOnly──▶ READ_ONLY
//	   └──No────────▶ ROLLED_BACK ◀──ROLLBACK PREPARED── PREPARED
//
// The diagrams show the classic plan (classic.go). Three other plans save round trips or writes
// where they apply: see onephase.go, parallel.go and delegate.go. A transaction is IN_DOUBT while
// its resources must report the outcome, and DECIDING during a one-phase commit.
//
// Every plan reports its progress through milestones.go. Named locks and consistent reads are
// separate state machines in internal packages, which cannot access the fields of a transaction.
//
// # Invariants
//
//   - In the classic plan only decisions to commit are forced. Begin, votes and aborts leave no
//     record, and a missing record means abort: Mohan, Lindsay and Obermarck (TODS 1986), section
//     3.2. The other plans force a record before anything can commit without the coordinator, and
//     from then on an abort is recorded too.
//   - The effects of a forced record, such as COMMIT, are released by [Persisted]. Only an intent
//     whose branches are all prepared, or a delegate's marker, can substitute for COMMIT.
//   - From the append of COMMIT until it is durable nothing may abort: an append whose result is
//     unknown is neither commit nor abort.
//   - END is appended when every branch is proven finished. If a branch ended against the decision,
//     only an operator ends the transaction, with a record that names the operator and the reason:
//     kept.go.
//   - A machine that starts from a log never resumes voting. Unrecorded transactions abort.
//   - A sweep evaluates each listed branch with [Judge], against state read after the listing.
package protocol
