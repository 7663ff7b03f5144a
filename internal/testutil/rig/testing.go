package rig

import (
	"context"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// sharedServers is nil without [Share].
var sharedServers *serverPool

// Share lets the installations of a test binary share servers and the build of gavel. Each server
// starts at its first use.
func Share() testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		sharedServers = newServerPool()
		s.Cleanup(func() error { return sharedServers.close(s.Context()) })
		// The driver writes a line for each connection to a killed server.
		return mysql.SetLogger(&mysql.NopLogger{})
	})
}

// New is [Start] for one test. A failed test shows the end of each process's output.
func New(t testing.TB, config Config) *Rig {
	t.Helper()
	r, err := Start(t.Context(), config)
	Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(r.FormatOutput())
		}
		Must(t, r.Close(t.Context()))
	})
	return r
}

func requireShare(t testing.TB) *serverPool {
	t.Helper()
	if sharedServers == nil {
		t.Fatal("TestMain must call testmain.Run(m, rig.Share())")
	}
	return sharedServers
}

// Gavel returns the shared build of gavel. It needs [Share].
func Gavel(t testing.TB) string {
	t.Helper()
	binary, err := requireShare(t).gavel()
	Must(t, err)
	return binary
}

// SharedPostgres returns the shared server 0 or 1. It needs [Share].
func SharedPostgres(t testing.TB, index int) *pghost.Server {
	t.Helper()
	server, err := requireShare(t).postgres[index]()
	Must(t, err)
	return server
}

// SharedEtcd returns the shared cluster. It needs [Share].
func SharedEtcd(t testing.TB) *etcdhost.Cluster {
	t.Helper()
	cluster, err := requireShare(t).etcd()
	Must(t, err)
	return cluster
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Value is [QueryValue] for a test. It also works in a cleanup.
func Value[T any](t testing.TB, d *Database, query string, args ...any) T {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testmain.Timeout)
	defer cancel()
	value, err := QueryValue[T](ctx, d, query, args...)
	Must(t, err)
	return value
}
