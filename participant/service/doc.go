// Package service makes your own service a resource manager, so transactions can include it: seats,
// vouchers, a warehouse, with any storage. The service implements three methods. A [Resource], with
// a journal, does everything else that a participant must do.
//
//	journal, err := boltjournal.In(db)                 // in the service's own bbolt file
//	r, err := service.Open(service.Config{Service: seats, Journal: journal})
//	err = remote.Register(grpcServer, "seats", r)      // or pass r to coordinator.Open
//
// # How the work arrives
//
// Applications call the service's own API, and send the prepared name of their branch with the
// call. The service does the work within [Resource.Work], under that name:
//
//	func (s *Seats) Reserve(ctx context.Context, name txn.Name, call uint64, seat string) error {
//		return s.resource.Work(ctx, name, call, func(context.Context) error {
//			return s.hold(name, seat)      // in memory, until Prepare
//		})
//	}
//
// Later the coordinator asks for the vote of that branch, and then commits it or rolls it back.
//
//	        Work 1, 2, 3 …                Prepare              Commit
//	unknown ─────────────▶ working ─────────────▶ prepared ─────────────▶ committed
//	   │                      │  restart, idle too   └──────────┐ Rollback
//	   │ Rollback             │  long, newer epoch, failed      ▼
//	   └──▶ refused           └───────────────────────────▶ rolled back
//
// The journal stores every state except unknown and working. A branch that has ended, or was
// refused because its Rollback came first, stays ended: later work is refused, and a later Prepare
// votes No. Work of a process that has ended is never prepared. Calls of Work are numbered, so a
// branch is never prepared with only a part of its work.
//
// # What the service must do
//
//   - Work and its answers may stay in memory. If the service writes to its disk before Prepare, it
//     must discard that when it starts.
//   - After a Yes to Prepare, Commit of that branch must succeed, whatever crashes in between:
//     other branches must not take the resources that it needs.
//   - Rollback must work in every state, also for a branch that the service does not know.
//   - One process runs the service: the work of a branch and its Prepare must use the same
//     Resource.
//   - The service's methods must not call the Resource. If the journal is in the service's database
//     (below), they must not start another transaction in that database.
//
// # A separate journal, or one in the service's database
//
// A journal in a separate file is written before and after each method of the service. After a
// crash, the methods are called again, so they must be idempotent:
//
//	a crash                               state found  then
//	before "preparing" is durable         unknown      the work is lost, and the vote is No
//	before, in or after Service.Prepare   preparing    in doubt; rolled back by the coordinator
//	after "prepared" is durable           prepared     in doubt; votes Yes again
//	before, in or after Service.Commit    prepared     in doubt; Service.Commit is called again
//	before, in or after Service.Rollback  prepared     in doubt; Service.Rollback is called again
//	after the end is durable              ended        the same answer; no method is called
//
// A journal in the service's own database ([Journal].Joins) writes its entry in the transaction in
// which the method works. The journal's package returns that transaction (boltjournal.Tx,
// pgjournal.Tx). So every change of a branch is made exactly once or not at all: after a crash the
// branch is as it was before the call, or as it is after it. A method's in-memory changes must be
// correct in both cases.
//
// # Fencing and evidence
//
// Before it acts for a log, the journal durably stores the log's newest epoch and position. It
// refuses an older epoch, and a log that went backwards. Every prepare and every outcome gets an
// increasing number. That number, with the journal's identity, is the evidence of a vote. A journal
// that was replaced or restored from a backup answers Held. If the service's storage is restored
// without its journal, nothing detects that: back them up together.
//
// The journal stores the outcomes of the last 100,000 branches by default. It proves nothing about
// older branches, and rejects a new branch unless its sequence is above all evicted sequences.
//
// # What the journal holds
//
// Integers are big endian; names are the text of prepared names.
//
//	m                 format=1 · system (8) · counter (8) · branches (4) · outcomes (4) · logs (4)
//	l  log id (8)     epoch (4) · LSN (8) · highest sequence whose outcome was evicted (8)
//	b  name           'i' preparing or 'y' prepared · number (8) · epoch (4) · unix ns (8)
//	e  name           how it ended · number of its prepare or 0 (8) · counter at its end (8) ·
//	                  length (1) and SQLSTATE · reason
//	o  counter (8)    name; indexes the outcomes, the oldest first
//
// In services that use try, confirm and cancel, a Rollback before Prepare is known as empty
// compensation, and a Prepare after it as suspension.
package service
