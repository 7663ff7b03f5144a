//go:build integration || soak

package operations_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// serveHere starts a coordinator in the test's process, and waits until it serves.
func serveHere(t *testing.T, flags ...string) *clitest.Server {
	t.Helper()
	s := clitest.Start(t, append([]string{"coordinator"}, flags...)...)
	clitest.Eventually(t, "the coordinator serves", func() bool {
		return child.Answers(t.Context(), s.HTTP, "/ownerz")
	})
	return s
}

func wantReplaced(t *testing.T, got clitest.Result) {
	t.Helper()
	if got.Code != exit.Refused {
		t.Fatalf("the original can be used after the adoption: %+v", got)
	}
	got.Want(t, exit.Refused, "an adoption has replaced this log", "gavel log stat")
	if strings.Contains(got.Err, "gavel log adopt") {
		t.Errorf("the error recommends a second adoption: %s", got.Err)
	}
}

// An asynchronous failover loses the end of the log. After the adoption, the old primary returns.
func TestAdoptionFencesTheOldPrimary(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	standby := addStandby(t, r, primary)
	standby.Kill()
	startCoordinators(t, r, 1)
	commitRow(t, r)
	awaitOwner(t, r).Kill()
	failOver(t, primary, standby)
	log, err := txn.ParseLogID(stat(t, r.Log)["log_id"].(string))
	rig.Must(t, err)
	// The standby knows only the sequence numbers of init's trial commit.
	lost := txn.Name{Log: log, Seq: 1 << 30, Branch: 2}
	prepareBranch(t, r.Databases[1], lost, insertDone("lost"))
	clitest.Run(t, "log", "adopt", r.Log).Want(t, exit.OK)
	s := serveHere(t, withResources(r, "--data", r.Log)...)
	clitest.Eventually(t, "the verdict reports a possible loss", func() bool {
		got := clitest.Run(t, "status", "--coordinator", s.GRPC, "--http", s.HTTP)
		return strings.Contains(got.Out, "decisions of an adopted log may be lost")
	})

	rig.Must(t, primary.Restart(t.Context()))
	setLogHosts(t, r, primary, standby)
	testdb.Exec(t, primary, "gavel", "SELECT pg_sleep_until(max(expires)) FROM gavel.log_lease")
	wantReplaced(t, clitest.Run(t, withResources(r, "recover", "--apply", "--data", r.Log)...))
	wantReplaced(t, runCoordinator(t, r))
}

func TestAdoptionFencesTheOriginalInEtcd(t *testing.T) {
	t.Parallel()
	etcd, witness := testdb.Etcd(t, etcdhost.Config{}), t.TempDir()
	crash := clitest.MakeSharedCrash(t, etcd.URL("original"))
	awaitFree(t, crash.Log)
	c, err := clientv3.New(clientv3.Config{Endpoints: etcd.Addresses(), Logger: zap.NewNop()})
	rig.Must(t, err)
	defer c.Close()
	keys, err := c.Get(t.Context(), "/original/", clientv3.WithPrefix())
	rig.Must(t, err)
	for _, kv := range keys.Kvs {
		_, err := c.Put(t.Context(), strings.Replace(string(kv.Key), "original", "copy", 1),
			string(kv.Value))
		rig.Must(t, err)
	}
	clitest.Run(t, "log", "adopt", etcd.URL("copy")).Want(t, exit.OK)
	serveHere(t, "--data", etcd.URL("copy"), "--witness", witness).Stop(t).Want(t, exit.OK)
	wantReplaced(t, clitest.Run(t, append([]string{"recover", "--apply", "--data", crash.Log,
		"--witness", witness}, crash.Resources()...)...))
}

// restartAsPatroni starts the log's server as a standby, and promotes it.
func restartAsPatroni(t *testing.T, primary *pghost.Server) {
	t.Helper()
	testdb.Exec(t, primary, "postgres", fmt.Sprintf("COPY (SELECT) TO '%s'",
		filepath.Join(primary.DataDir(), "standby.signal")))
	failOver(t, primary, primary)
}

func TestPatroniStepsContinueTheLog(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	page, err := os.ReadFile("../../../../../docs/operations/availability.md")
	rig.Must(t, err)
	var steps [][]string
	for line := range strings.Lines(string(page)) {
		if args, ok := strings.CutPrefix(line, "       gavel "); ok {
			args = strings.Replace(args, "/etc/gavel/coordinator.yaml", r.SettingsFile, 1)
			steps = append(steps, strings.Fields(args))
		}
	}
	if len(steps) != 2 {
		t.Fatalf("the page has the commands %q, want two", steps)
	}
	startCoordinators(t, r, 1)
	commitRow(t, r)
	restartAsPatroni(t, primary)
	awaitExit(t, r.Coordinators[0]).Want(t, exit.Refused, "gavel log accept "+r.Log,
		"`gavel log accept PLACE`")
	clitest.Run(t, steps[0]...).Want(t, exit.OK, "goes on")
	startCoordinators(t, r, 1)
	commitRow(t, r)

	clitest.Run(t, steps[1]...).Want(t, exit.OK, "are declared lossless")
	restartAsPatroni(t, primary)
	commitRow(t, r)
}
