//go:build integration || soak

package crash_test

import (
	"flag"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/integration/crash"
	"github.com/gavel-tx/gavel/internal/testutil/overlay"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Two servers and three binaries, for the whole package.
var shared struct {
	servers [2]*pghost.Server
	gavel   string
	teller  string
	purse   string
	// databases numbers the worlds' databases.
	databases atomic.Int64
	faults    crash.Faults
}

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.QuietDriver(), testmain.Setup(compile),
		testdb.Postgres(&shared.servers[0], pghost.Config{Name: "bank a", Settings: quick()}),
		testdb.Postgres(&shared.servers[1], pghost.Config{Name: "bank b", Settings: quick()}),
		testmain.Setup(func(s *testmain.Shared) error { s.Cleanup(tellFaults); return nil }))
}

// tellFaults prints what was done. In a run of all tests nothing may be missing: a fault that never
// happened has proven nothing.
func tellFaults() error {
	fmt.Println("crash:", shared.faults.String())
	for _, name := range []string{"test.run", "test.skip", "test.list"} {
		if flag.Lookup(name).Value.String() != "" {
			return nil
		}
	}
	if missing := shared.faults.Missing(); len(missing) > 0 {
		return fmt.Errorf("crash: these faults never happened: %v", missing)
	}
	return nil
}

// compile makes the binaries that report their steps.
func compile(s *testmain.Shared) error {
	dir, err := s.TempDir()
	if err != nil {
		return err
	}
	edited, err := overlay.Write(root, dir, crash.Points(), volumes())
	if err != nil {
		return err
	}
	shared.gavel, shared.teller = filepath.Join(dir, "gavel"), filepath.Join(dir, "teller")
	shared.purse = filepath.Join(dir, "purse")
	return goBuild(s.Context(), "-tags", "failpoints", "-overlay", edited, "-ldflags=-s -w",
		"-o", dir+"/", "./cmd/gavel", "./integration/crash/teller", "./integration/crash/purse")
}

// quick are the settings of servers that recover often.
func quick() map[string]string {
	return map[string]string{
		// A backend that is killed makes the server recover. To sync every file of the cluster one
		// by one before that protects from power cuts, and there are none here.
		"recovery_init_sync_method": "syncfs",
		"autovacuum":                "off",
	}
}
