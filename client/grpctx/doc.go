// Package grpctx propagates transactions over gRPC calls. The called service's database work
// commits or rolls back with the caller's transaction.
//
//	conn, err := grpc.NewClient(addr,                                            // the caller
//		grpc.WithChainUnaryInterceptor(grpctx.UnaryClient()),
//		grpc.WithChainStreamInterceptor(grpctx.StreamClient()))
//
//	srv := grpc.NewServer(                                                       // the service
//		grpc.ChainUnaryInterceptor(grpctx.UnaryServer(c)),                      // a client.Client
//		grpc.ChainStreamInterceptor(grpctx.StreamServer(c)))
//
// The service needs no transaction code. Its handlers use the database objects of a branch package,
// such as client/pgxtx, with the context that they are given:
//
//	func (s *bank) Credit(ctx context.Context, r *CreditRequest) (*CreditReply, error) {
//		_, err := s.db.Exec(ctx, `UPDATE acct SET bal = bal + $1 WHERE id = $2`, r.Amount, r.To)
//		return &CreditReply{}, err
//	}
//
// If a call's context carries the transaction of an InTx, two entries are added to its metadata:
//
//	gavel-transaction-id  its id, 36 characters
//	gavel-deadline        for how many milliseconds it can still commit
//
// When the handler has returned, the service prepares its work, and returns its votes in the
// trailer gavel-votes-bin, encoded by txn.AppendVotes. The caller's single Commit carries the votes
// of all services. If a service calls others, its response includes their votes. Both sides use the
// same coordinator, which must know the resources of both. A call without a transaction passes
// through unchanged, except that the two entries are removed if they were copied from an incoming
// call.
//
// # What makes the transaction roll back
//
//	event                        effect
//	a call fails                 the caller's transaction can only roll back, whether the error is
//	                             returned or ignored
//	the handler ignores an       the branch votes No, and the call fails with ABORTED
//	error of its database
//	the handler fails, panics    the service rolls back at once, and votes No if it can answer
//	the trailer is missing, or   the call fails with ABORTED: the service has no interceptor, or
//	is invalid                   a proxy lost the trailer. The coordinator rolls back what the
//	                             service has prepared; what it committed itself stays
//	a call has not ended when    the transaction rolls back. A stream has ended when its RecvMsg
//	the function of InTx does    has returned io.EOF, or another error; a stream with a single
//	                             response, when RecvMsg has returned that response
//	a call after the function    it is not sent: FAILED_PRECONDITION, client.ErrFinished
//	of InTx has returned
//	a call that arrives after    the coordinator accepts no branches: the work of the handler is
//	the commit began             rolled back, and the call fails with FAILED_PRECONDITION
//	a call is made twice, as by  the work of an attempt that was not answered never commits: if it
//	a retry policy               had branches, everything is rolled back
//	the service dies             after PREPARE too: no vote arrives, and everything is rolled back
//
// [client.Detach] takes a call out of the transaction.
//
// # Retry interceptors
//
// List retry interceptors after the interceptors of this package:
//
//	grpc.WithChainUnaryInterceptor(grpctx.UnaryClient(), retry.UnaryClientInterceptor(…))
//
// Then all attempts are one call of the transaction, which can commit if the earlier attempts did
// no work, as when no connection was made. If an attempt did its work and its response was lost,
// the transaction rolls back. Until then, the next attempt waits for the first attempt's row locks,
// up to the deadline.
//
// In the opposite order, each attempt is a separate call. The first failed attempt rolls the
// transaction back, so the retries are useless.
//
// To retry the work itself, retry the transaction: see [client.Retry].
//
// # Several services at one database
//
// Each call is a separate session, even if two calls, or caller and service, use the same database.
// The sessions do not see each other's work. A row that one session has written is locked for the
// others until the transaction ends: a call that needs it waits until the deadline, and then
// everything is rolled back. So write a row in only one call. The coordinator gives each call
// separate branches.
//
// The options of InTx, such as Isolation or Delegate, apply to the caller's own branches. A
// transaction that makes a call is never decided by a delegate: if the coordinator has already
// accepted a delegate, the call fails. A service decides nothing. But a service that has the id of
// a transaction may ask the coordinator to end it, even by a commit, and hold locks until its
// deadline. So call only services that you trust with that.
package grpctx
