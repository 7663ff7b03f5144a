// Package session runs SQL for clients that have no database driver. It keeps one database session
// per branch, and prepares the branch at the coordinator's request. The package is a building block
// of gavel's servers: Go applications should use client/pgxtx or client/sqltx instead.
//
//	client ── Attach, Execute …, Finish ──▶ Keeper ── a session ──▶ the database
//	coordinator ── Prepare, Rollback, … ──▶ Keeper ── the rest ───▶ the resource itself
//
// A [Keeper] wraps another participant.Resource. It handles the branches for which it has a
// session, and passes all other branches, including prepared branches, to the wrapped resource. So
// a branch prepared here is finished like any other prepared branch, even by another process after
// a crash.
//
//	keeper, err := session.New(session.Config{Resource: r, Database: sessions})
//	branch, err := keeper.Attach(ctx, session.Attachment{Name: name})
//	n, err := branch.Execute(ctx, session.Statement{SQL: "update …"}, nil)
//	err = branch.Finish()
//
// # The life of a branch
//
//	Attach ──▶ opening ──▶ open ◀──▶ running         Execute
//	                        │           │
//	               Prepare  │           │  a statement fails, Close before Finish, Prepare,
//	                        ▼           │  Rollback, a newer epoch, too old, too idle, shutdown
//	                    preparing       ▼
//	                        │        ending          the database rolls it back
//	                        ▼           │
//	                      ended ◀───────┘            with a vote
//
// Only an idle session is prepared. Aborting a branch cancels its running statement, and the
// Execute call then starts the rollback. The Keeper stores each final vote, so a retry returns the
// same vote. A name can be attached only once, so work that arrives after a rollback or a PREPARE
// is rejected.
//
// # Votes
//
//	(yes)       the database has prepared the branch. A retry goes to the wrapped resource
//	(read only) the branch wrote nothing, and its reads are still valid
//	(no)        this process ran the branch, and it has ended, or never will be prepared
//	(unknown)   the answer to PREPARE was lost. Nothing is rolled back then: the name may be
//	            prepared, and belongs to its coordinator
//
// PREPARE continues after the caller's context is cancelled, for up to [Config.PrepareLimit]. A
// retry waits for the result of the same PREPARE.
//
// # Abandoned branches
//
// A session occupies a connection and holds locks. It is rolled back after being idle for
// [Config.Idle], at the age of [Config.Life], or if its client disconnects before Finish. The idle
// timeout is also set in the database, so a hung process cannot hold locks indefinitely.
package session
