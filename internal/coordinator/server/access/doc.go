// Package access authenticates and authorizes the clients of a coordinator's server.
//
// A client authenticates with a certificate or a token. Its authenticated name is its principal.
// The policy stores the hashes of static tokens. [Issuers] verifies signed tokens, which may also
// name groups. A [Rule] gives the principal a role, and limits its resources, labels and load:
//
//	role      may call
//	client    Begin, Enlist, Commit, Rollback, Execute, Get, List: for its own transactions;
//	          and named locks
//	viewer    everything that only reads
//	operator  the same, Rollback, and AdminService
//
// A call is denied unless a rule allows it. A denied call has changed nothing.
//
// # Usage
//
//	guard, err := access.New(access.Policy{Rules: rules})
//	grpc.NewServer(grpc.ChainUnaryInterceptor(guard.Unary),
//		grpc.ChainStreamInterceptor(guard.Stream))
//
// The guard adds the principal to the call's context with [coordinator.WithCaller]. The coordinator
// then checks access to transactions that belong to other principals.
//
// # Without rules
//
// The zero Policy does not separate clients: every client may use every transaction. Only processes
// on the coordinator's machine may act as operators.
package access
