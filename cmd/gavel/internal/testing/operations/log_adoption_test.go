//go:build integration || soak

package operations_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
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
	r := newRig(t)
	old := r.primary
	standby := r.addStandby()
	standby.Kill()
	r.startCoordinators(1)
	r.transfer()
	r.awaitOwner().Kill()
	r.failOver(standby)
	at := "file:" + writeFile(t, standby.DSN("gavel"))
	log, err := txn.ParseLogID(stat(t, at)["log_id"].(string))
	must(t, err)
	testdb.Exec(t, r.banks, "bank_b", fmt.Sprintf("BEGIN; INSERT INTO transfer VALUES (0); "+
		"PREPARE TRANSACTION '%s'", txn.Name{Log: log, Seq: 1, Branch: 2}))
	r.run("log", "adopt", logURL).Want(t, exit.OK)
	flags := []string{"--data", at}
	for _, name := range clitest.Names {
		flags = append(flags, "--resource", name+"=file:"+writeFile(t, r.banks.DSN(name)))
	}
	s := serveHere(t, flags...)
	clitest.Eventually(t, "the verdict reports a possible loss", func() bool {
		got := clitest.Run(t, "status", "--coordinator", s.GRPC, "--http", s.HTTP)
		return strings.Contains(got.Out, "decisions of an adopted log may be lost")
	})

	must(t, old.Restart(t.Context()))
	slices.Reverse(r.hosts)
	testdb.Exec(t, old, "gavel", "SELECT pg_sleep_until(max(expires)) FROM gavel.log_lease")
	wantReplaced(t, r.runHere(withBanks("recover", "--apply", "--log", logURL)...))
	wantReplaced(t, r.run(append(r.serve, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0")...))
}

func TestAdoptionFencesTheOriginalInEtcd(t *testing.T) {
	t.Parallel()
	etcd, witness := testdb.Etcd(t, etcdhost.Config{}), t.TempDir()
	crash := clitest.MakeSharedCrash(t, etcd.URL("original"))
	awaitFree(t, crash.Log)
	c, err := clientv3.New(clientv3.Config{Endpoints: etcd.Addresses(), Logger: zap.NewNop()})
	must(t, err)
	defer c.Close()
	keys, err := c.Get(t.Context(), "/original/", clientv3.WithPrefix())
	must(t, err)
	for _, kv := range keys.Kvs {
		_, err := c.Put(t.Context(), strings.Replace(string(kv.Key), "original", "copy", 1),
			string(kv.Value))
		must(t, err)
	}
	clitest.Run(t, "log", "adopt", etcd.URL("copy")).Want(t, exit.OK)
	serveHere(t, "--data", etcd.URL("copy"), "--witness", witness).Stop(t).Want(t, exit.OK)
	wantReplaced(t, clitest.Run(t, append([]string{"recover", "--apply", "--log", crash.Log,
		"--witness", witness}, crash.Resources()...)...))
}

// restartAsPatroni starts the log's server as a standby, and promotes it.
func (r *logRig) restartAsPatroni() {
	r.t.Helper()
	testdb.Exec(r.t, r.primary, "postgres", fmt.Sprintf("COPY (SELECT) TO '%s'",
		filepath.Join(r.primary.DataDir(), "standby.signal")))
	r.failOver(r.primary)
}

func TestPatroniStepsContinueTheLog(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	page, err := os.ReadFile("../../../../../docs/operations/patroni.md")
	must(t, err)
	config := writeFile(t, "data: env:LOG_URL\nresource:\n"+
		"  bank_a: env:COORD_A\n  bank_b: env:COORD_B\n")
	var steps [][]string
	for line := range strings.Lines(string(page)) {
		if args, ok := strings.CutPrefix(line, "       gavel "); ok {
			args = strings.Replace(args, "/etc/gavel/coordinator.yaml", config, 1)
			steps = append(steps, strings.Fields(args))
		}
	}
	if len(steps) != 2 {
		t.Fatalf("the page has the commands %q, want two", steps)
	}
	r.startCoordinators(1)
	r.transfer()
	r.restartAsPatroni()
	r.awaitEnd(r.coordinators[0]).Want(t, exit.Refused, "gavel log accept "+logURL,
		"`gavel log accept PLACE`")
	r.run(steps[0]...).Want(t, exit.OK, "goes on")
	r.startCoordinators(1)
	r.transfer()

	r.run(steps[1]...).Want(t, exit.OK, "are declared lossless")
	r.restartAsPatroni()
	r.transfer()
}
