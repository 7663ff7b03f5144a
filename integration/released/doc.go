// Package released checks the promises to users of a release: a program that follows the manual of
// the last release keeps working, and the stored data of every release opens.
//
// Package internal/testutil/releases lists the releases.
//
// # Guides and examples
//
// TestReleasedGuides takes the last release's manual, examples and integration/guides from git, and
// runs them with the current clients and binary. It changes only the version of gavel that the
// examples depend on. The tests with the tag soak run the guides and examples that the gate omits.
//
// The release's tests run in a copy of this tree. They need its scripts that install libraries,
// such as clients/python/environment.sh, and the folders of its clients.
//
// # Commands, settings, routes and protos
//
// The last release's folder in testdata lists them. An addition is no break. For a deliberate
// break, edit the list, and add the upgrade step to the changelog. The list names JSON fields by
// their Go types, so edit it also if you rename such a type.
//
// # Stored data
//
// Each release has a folder in testdata, which write.sh has filled with that release's code. The
// file NAME.told.txt says what the release read in the store NAME, and what it did there. The
// current code must report the same. A release has no file for a format that came after it. Never
// edit these files.
package released
