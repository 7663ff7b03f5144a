// Package connecttx propagates transactions over connect-go calls. The called service's database
// work commits or rolls back with the caller's transaction. The guarantees are the same as in
// client/grpctx, whose documentation lists the causes of a rollback.
//
//	tx := connect.WithInterceptors(connecttx.Interceptor(c))            // c is a client.Client
//
//	bank := bankv1connect.NewBankServiceClient(http.DefaultClient, url, tx)    // the caller
//	mux.Handle(bankv1connect.NewBankServiceHandler(&service{}, tx))            // the service
//
// The service needs no transaction code: its handlers use the database objects of a branch package,
// such as client/pgxtx, with the context that they are given.
//
// # Services and callers of grpc-go
//
// Connect also supports the gRPC protocol, and this package uses the same headers as client/grpctx:
//
//	caller                         service                   the transaction
//	connecttx                      connecttx                 is propagated, with the protocols
//	                                                         of Connect, gRPC and gRPC-Web
//	connecttx, connect.WithGRPC()  grpc.Server with grpctx   is propagated
//	grpctx                         connecttx                 is propagated
//	connecttx                      httptx.Handler            rolls back, and the error says
//	httptx.Transport               connecttx                 what to install where
//
// # Streams
//
// The votes arrive at the end of a stream. Read until Receive returns false and Err returns nil, or
// until io.EOF on a bidirectional stream. Closing a stream earlier rolls the transaction back.
//
// # Other interceptors
//
// On either side, list a retry interceptor after this interceptor: see client/grpctx. An
// interceptor that recovers from panics may come before or after it.
package connecttx
