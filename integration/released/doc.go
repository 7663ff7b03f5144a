// Package released compares this tree with released states, and names what would break for their
// users: the Go API, the protos, commands, flags, settings, environment variables, metrics and
// routes, the API of the clients in other languages, and everything that was stored.
//
// A release is a folder in testdata. It holds text that write.sh had the released tree write, so a
// comparison needs neither its commit nor the network:
//
//	integration/released/write.sh COMMIT NAME
//
// The file programs.txt is a sample of the release's examples and tests. TestReleasedPrograms in
// integration/clients runs it, because names and types do not show a change of behaviour.
//
// A release has no file for a kind of thing that came after it.
//
// An addition is no break, except to a record or an enum of Java. A deliberate break has a line in
// exceptions_test.go, with its reason and the one release that it applies to.
package released
