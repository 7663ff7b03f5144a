// Package deploy tests the packages, the image, the chart and the other files in deploy. Its tests
// have the tag soak, and need root.
//
// # Packages
//
// The tests install gavel outside of this tree, in each way that docs/operations/install.md
// describes. They also check the coordinators that the
// clients start for an application's tests.
//
// # Image
//
// Every step of deploy/Dockerfile runs as it is written, with runc and without a registry. A static
// BusyBox stands in for each base image, and this machine's Go for the image golang.
//
// # Chart and units
//
// Each container runs as a process, with the command line and environment of its file. Only the
// addresses and the paths of volumes differ. The chart is also checked by helm, and against the
// types of Kubernetes (testdata/strict, a separate module). TestReleases runs the commands of
// docs/operations/kubernetes.md against a real API server and its controllers.
package deploy
