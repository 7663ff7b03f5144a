// Package ha runs what the files in deploy/ha describe: three coordinators with a log in three
// members of etcd, or in PostgreSQL.
//
// It does the same with what the Helm chart renders, which is also checked by helm and against the
// types of Kubernetes (testdata/strict, a separate module), and with deploy/compose.
// TestReleases runs the commands of docs/operations/kubernetes.md against a real API server and its
// controllers.
//
// There are no containers here. Each container is a process with the command line and environment
// of the file. What differs is where the processes listen, since they share this machine, and where
// the volumes are.
package ha
