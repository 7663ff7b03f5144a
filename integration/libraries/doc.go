// Package libraries shows that gavel works with the libraries and servers that teams already use.
// Each has a [Row], which makes a transfer that must commit and one that must roll back with the
// real library, and docs/reference/libraries.md has a table of all rows:
//
//	go test -tags integration . -rewrite
//
// The relay's tests send messages to NATS and nginx, and in the soak to Kafka. Watermill's
// subscribers receive them.
//
// The package is a separate module, so that users of gavel do not inherit the dependencies.
package libraries
