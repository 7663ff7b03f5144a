// Package client runs a function as one transaction across several databases: either everything
// that the function changed is committed, or nothing is, whatever crashes.
//
//	bankA, bankB := pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)   // your own pools
//	c := client.New(decider)                                                // see Decider
//
//	err := c.InTx(ctx, func(ctx context.Context) error {
//		_, err := bankA.Exec(ctx, `UPDATE acct SET bal = bal - 30 WHERE id = 'alice'`)
//		if err != nil {
//			return err
//		}
//		_, err = bankB.Exec(ctx, `UPDATE acct SET bal = bal + 30 WHERE id = 'bob'`)
//		return err
//	})
//
// The context carries the transaction. A database object of a branch package (client/pgxtx) opens
// one session of its database when it is first used with that context. That session is the
// transaction's branch at the database, and all later statements run in it.
//
// # What InTx returns
//
//	nil               committed and visible. If a database is down, its part follows: see OnLag
//	*AbortedError     rolled back: none of its changes remain. It wraps the function's own error
//	ErrInDoubt        the outcome is not known here, and the transaction may have committed.
//	                  IDOf(err) returns its id, and Client.Await asks for the outcome
//	*HeuristicError   decided, but a branch was ended against the decision: check the data
//
// A timeout is never reported as a rollback. InTx reports a rollback only if it is proven: the
// request to commit, or a marker, never left this process; or a branch is known to have ended
// without effect; or the coordinator reported the rollback.
//
// # How a transaction ends
//
//	function      branches      then
//	error, panic  any           every session is rolled back, and the coordinator is informed
//	nil           none          nothing is sent
//	nil           one           its plain COMMIT decides; for XA, see sqltx.NewMySQL
//	nil           several       branches that only read keep their locks, and end last
//	                no writer   nothing else is needed
//	                one writer  its plain COMMIT decides
//	                writers     PREPARE on all of them in parallel, then one Commit with all votes
//	nil, with a     any         PREPARE on all other writers in parallel; then the delegate's
//	Delegate that               COMMIT, with a marker, decides, and one Commit with all votes
//	is agreed upon              informs the coordinator
//
// If the context has ended when the function returns, the transaction rolls back.
//
// One writer among several branches commits in one phase even if the coordinator has already given
// the transaction an id: nothing is prepared, and the id has not left this process, so no other
// process can ask for the outcome. A transaction with an idempotency key, or whose id was returned
// by [IDFrom], is always decided by the coordinator.
//
// As soon as a Commit with votes may have been sent, the coordinator owns the prepared branches.
// This package then ends only MariaDB branches, and only with the coordinator's permission. As soon
// as a marker may have been sent, a rollback is reported only if the delegate's database has
// refused the marker. The application may die at any moment.
//
// # Other processes
//
// A call to another process can carry the transaction, with a package such as client/grpctx. The
// called process prepares its own branches and returns their votes with the response. InTx sends
// all votes in a single Commit. The coordinator always decides such a transaction, by the classic
// plan. It rolls back if a call fails, if a call has not ended when the function returns, or if
// votes are lost. Each call is a part with its own branches, and a branch commits only if its vote
// has arrived. So a duplicated call does not take effect twice. See [Carry] and [Client.TakePart].
//
// # Reads
//
// Another session may see the changes of a transaction at one database and not yet at another.
// [Client.ReadTx] reads several databases without this anomaly. A [Session] lets a reader see its
// own writes at replicas. For transactions that write, there is [GlobalIsolation].
//
// # Failures inside the function
//
//	event                        effect
//	a statement fails            the transaction can only roll back, even if the function ignores
//	                             the error, unless it rolls back to an earlier savepoint.
//	                             With sqltx.NewMySQL, the server decides instead
//	a lock is not available      as above; the error names the holder if the statement waited 200
//	                             ms or longer, except at MariaDB and MySQL
//	panic, runtime.Goexit        rolled back; the panic continues
//	the context ends             rolled back within five seconds, on a separate context
//	InTx within InTx             joins the transaction; its error makes the outer one roll back
//	use after the end            ErrFinished; nothing is sent
//	goroutines of the function   allowed, on different resources; they must end before it returns
//	SQLSTATE 40xxx, 55P03, 53300 AbortedError.Retryable; repeated if Retry is set
//	RESOURCE_UNAVAILABLE         the same
//	the coordinator restarts     the same, also if it is overloaded or unreachable
//
// The presumed-abort protocol follows Mohan, Lindsay and Obermarck, "Transaction Management in the
// R* Distributed Database Management System" (TODS 1986), section 3; its read-only and one-phase
// endings are section 3.1 there. The marker is the LogOnce of Guo et al., "Cornus: Atomic Commit
// for a Cloud DBMS with Storage Disaggregation" (PVLDB 16, 2022).
package client
