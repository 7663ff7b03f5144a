// Package capability declares the optional methods of a coordinator that have no public interface.
//
// The server and the SDK find these methods by type assertion, because users' implementations of
// server.Coordinator and client.Decider may lack them. gavel's own forwarding types must have them
// all. So add a new interface to [Coordinator] if the server uses it, or to the decider of package
// replica if the SDK does. The compiler then names each type that lacks the method.
package capability
