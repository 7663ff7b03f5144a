// Package faults kills, pauses and partitions the processes of an installation under load, and
// audits the result. Each test is a table of layouts and faults on package rig:
//
//	in-process   one coordinator, two PostgreSQL databases, and a client process
//	sidecars     the same, with a sidecar for each database
//	ring         one transaction spans PostgreSQL, MariaDB, a kv store and a user's service
//	delegate     PostgreSQL, and a MySQL or MariaDB that decides without XA (soak)
//	chosen       two PostgreSQL databases; the first is a delegate without slots (soak)
//	cluster      three coordinators and three members of etcd, each in a network namespace
//	replicas     three applications with coordinator/replica, and a log with a standby (soak)
//
// A round starts the load, injects a fault, heals it, and stops the load. The audit then compares
// the rows, the client's answers, the outcomes and the log. Nothing may stay prepared, and no
// server log may have an error. The tests named TestChecker… plant faults that the audit must find.
//
// The first five layouts run builds that report the steps of internal/testutil/point, so a test
// can hold a process at a step. Only the duration of a fault depends on a clock.
//
// Network namespaces need root. These variables select the faults:
//
//	GAVEL_SEED    the order of victims and steps
//	GAVEL_CELL    a part of LAYOUT/STEP/VICTIM, such as sidecars/beforeForce/
//	GAVEL_KILLS   the number of faults in a storm or cluster
//	GAVEL_FULL    if set, whole tables instead of samples, and storms twenty times as long
package faults
