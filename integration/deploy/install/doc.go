// Package install installs gavel in each way that docs/operations/install.md describes, outside of
// this tree, and checks that it works from there: from a clone, from a package, and from a git URL.
// It also follows docs/operations/without-go.md, and checks the coordinators that the clients start
// for an application's tests. It has only tests.
package install
