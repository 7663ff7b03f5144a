// Package httptx propagates transactions over HTTP requests. The called service's database work
// commits or rolls back with the caller's transaction. The rules are the same as in client/grpctx,
// whose documentation has the details.
//
//	web := &http.Client{Transport: httptx.Transport(http.DefaultTransport)}        // the caller
//
//	http.Handle("/", httptx.Handler(c, mux))               // the service; c is a client.Client
//
// If a request's context carries the transaction of an InTx, these headers are set or replaced:
//
//	Gavel-Transaction-Id  its id, 36 characters
//	Gavel-Deadline        for how many milliseconds it can still commit
//
// The service returns its votes in the response field Gavel-Votes, in base64. Proxies may drop
// trailers, so the votes are in the header if possible: the response is buffered until the handler
// has returned and its work is prepared. A response that exceeds 64 KiB or is flushed is sent
// immediately, with the votes in the trailer. The caller must then read the body to the end; Close
// drains only a short remainder.
//
// A caller that cannot read trailers sends "Gavel-Votes-In: header", as the clients of the other
// languages do. The service then ignores Flush, and buffers up to 16 MiB.
//
// # What makes the transaction roll back
//
//	event                        effect
//	a request fails              the caller's transaction can only roll back, whether the error is
//	                             returned or ignored
//	the status is 400 or above   the same: the service has rolled its work back. The caller gets
//	                             the response, which may give the reason
//	gRPC, gRPC-Web or a stream   the same. These return 200, and the outcome is read from their
//	of Connect ends with an      status or their last frame
//	error
//	the handler ignores an       the branch votes No, and 409 replaces its response; if
//	error of its database        that was sent already, reading it ends with an error
//	the handler panics           the service rolls back at once
//	the votes are missing, or    the request fails with ErrNoVotes: the service has no Handler, or
//	are invalid                  a proxy lost them, and the error says what to install. The
//	                             coordinator rolls back what the service has prepared; what it
//	                             committed itself stays
//	a body with votes after it   the transaction rolls back
//	is not read to its end
//	a request after the function it is not sent: client.ErrFinished
//	of InTx has returned
//	a request that arrives after the coordinator accepts no branches: the work of the handler is
//	the commit began             rolled back, and the status is 409
//	a request is sent twice      the work of an unanswered request never commits: if it had
//	                             branches, everything is rolled back
//
// [client.Detach] takes a request out of the transaction.
//
// A redirect propagates the transaction to its target: use the Transport only in clients that call
// hosts you trust, or set their CheckRedirect.
//
// # In a framework
//
//	framework          how
//	net/http           Handler(c, mux), or around one handler
//	chi, gorilla/mux   r.Use(httptx.Middleware(c))
//	echo, gin          a middleware that calls [Serve]: docs/guides/services.md has both, to copy
//	connect-go,        use client/connecttx or client/grpctx. Around them the outcome of gRPC,
//	grpc.Server        gRPC-Web and streams is read too, for callers with a Transport
//	grpc-gateway       around its ServeMux; give its connection the interceptors of client/grpctx
//	fiber, fasthttp    adaptor.HTTPHandler(httptx.Handler(c, h)), where h is a handler of net/http
//	reverse proxy      around it; its Transport must be a [Transport]
//
// Middleware for panic recovery, error responses or timeouts may come before or after this
// middleware, and a chain may have several. The response that the caller receives decides: a
// success can commit, and a status of 400 or above or a missing response rolls back.
//
// A Handler that wraps a whole echo or gin server misses errors and panics that follow the
// response, because these frameworks then write nothing. A middleware that calls [Serve] sees them.
// With echo 4, put that middleware after middleware.Recover.
//
// In gin, pass c.Request.Context() to the database, or set Engine.ContextWithFallback.
//
// A status below 400 counts as a success, whatever the body says. Report other failures, such as a
// GraphQL or JSON-RPC error or an error event in a stream, by calling [client.Fail] with the
// request's context.
//
// # Clients that retry requests
//
// Wrap the retrying client in the Transport, so all attempts count as one call. The transaction can
// commit if the earlier attempts did no work. In the opposite order, the first failure rolls the
// transaction back and the retries are useless.
//
//	web := &http.Client{Transport: httptx.Transport(&retryablehttp.RoundTripper{Client: c})}
//
// # Unsupported responses
//
// The service votes No, or sends no votes, if it cannot know that the response is a success:
//
//	refused                          instead
//	a handler takes over the         make the request with client.Detach
//	connection, as for a WebSocket
//	fiber's adaptor.HTTPMiddleware,  convert the Handler together with the handler inside it
//	which returns before the
//	handler runs
//	a response of gRPC-Web or        leave these content types out of such middlewares
//	Connect that is compressed or
//	encoded as a whole
//	its last frame is compressed,    use gzip, or connect.WithCompressMinBytes
//	but not by gzip
//
// Work that continues after the handler has returned is not part of the transaction: its statements
// fail with client.ErrFinished. Start it with the context of client.Detach.
package httptx
