// Package released compares this tree with released states, and names what would break for their
// users: the Go API, the protos, commands, flags, settings, environment variables, metrics and
// routes, the API of the clients in other languages, and everything that was stored.
//
// Package internal/testutil/releases lists the releases. Each has a folder in testdata, with the
// data that it stored. Only the newest folder also has the record of the APIs, which contains the
// APIs of all older releases. write.sh checks that when it records a release.
//
// Released programs come from git. TestReleasedPrograms in integration/clients runs most of them,
// because names and types do not show a change of behaviour.
//
// A release has no file for a kind of thing that came after it.
//
// An addition is no break, except to a record or an enum of Java. A deliberate break has a line in
// exceptions_test.go, with its reason and the one release that it applies to.
package released
