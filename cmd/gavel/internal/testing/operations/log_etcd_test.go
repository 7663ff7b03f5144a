//go:build integration || soak

package operations_test

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// TestEtcd runs the commands on a log in etcd: they say what they say about a directory.
func TestEtcd(t *testing.T) {
	t.Parallel()
	etcd := testdb.Etcd(t, etcdhost.Config{})
	for name, test := range map[string]func(*testing.T, *etcdhost.Cluster){
		"init": initInEtcd, "no log": noLogInEtcd, "in use": inUseInEtcd,
		"recover": recoverInEtcd,
		"adopt":   adoptInEtcd, "move": moveToEtcd, "rights": rightsInEtcd,
		"damage": damageInEtcd,
	} {
		t.Run(name, func(t *testing.T) { test(t, etcd) })
	}
}

func initInEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	at := etcd.URL("new/bank")
	clitest.Run(t, "log", "init", at).Want(t, exit.OK, "created log ", " in "+at)
	before := stat(t, at)
	clitest.Run(t, "log", "init", at).Want(t, exit.Refused, "Nothing was changed.")
	clitest.Run(t, "log", "init", "--if-missing", at).Want(t, exit.OK, "is already in "+at)
	clitest.Run(t, "log", "init", at+"/inner").Want(t, exit.Refused, "lies within the log at "+
		"/new/bank")
	clitest.Run(t, "log", "init", etcd.URL("new")).Want(t, exit.Refused,
		"etcd has the key /new/bank/")
	if after := stat(t, at); after["log_id"] != before["log_id"] {
		t.Errorf("the log is another one: %v, %v", before, after)
	}
	clitest.Run(t, "log", "stat", at).Want(t, exit.OK, "epoch     0", "not in use", "in etcd")
}

func noLogInEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	at := etcd.URL("none")
	for _, verb := range []string{"stat", "verify", "dump"} {
		clitest.Run(t, "log", verb, at).Want(t, exit.Refused, "etcd has none below /none",
			"gavel log init "+at, "so it is never created automatically")
	}
}

// own starts a coordinator, and waits until it owns the log.
func own(t *testing.T, at string) *clitest.Server {
	t.Helper()
	s := clitest.Start(t, "coordinator", "--data", at, "--witness", t.TempDir())
	clitest.Eventually(t, "a coordinator owns the log", func() bool {
		return stat(t, at)["owner"] == s.GRPC
	})
	return s
}

// ownFirmly is own for a log in etcd, which stays in use until stop is called.
func ownFirmly(
	t *testing.T, etcd *etcdhost.Cluster, log string,
) (s *clitest.Server, stop func() clitest.Result) {
	t.Helper()
	s = own(t, etcd.URL(log))
	release := testdb.KeepOwner(t, etcd, log)
	t.Cleanup(release)
	return s, func() clitest.Result {
		t.Helper()
		release()
		return s.Stop(t).Want(t, exit.OK)
	}
}

// awaitFree waits for the end of a lease. A coordinator that stops waits only a second for that.
func awaitFree(t *testing.T, at string) {
	t.Helper()
	clitest.Eventually(t, "the lease ends", func() bool { return stat(t, at)["owner"] == nil })
}

// inUseInEtcd: the commands that read do so next to a coordinator.
func inUseInEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	at := etcd.URL("used")
	clitest.Run(t, "log", "init", at).Want(t, exit.OK)
	s, stop := ownFirmly(t, etcd, "used")
	clitest.Run(t, "log", "stat", at).Want(t, exit.OK, "in use by the coordinator at "+s.GRPC)
	clitest.Run(t, "log", "verify", at).Want(t, exit.OK, "ok: log ")
	clitest.Run(t, "coordinator", "--data", at, "--witness", t.TempDir(), "--check").Want(t,
		exit.OK, "etcd  ok    member "+etcd.Addresses()[0], "leader", "only one member is named",
		"in use by "+s.GRPC)
	clitest.Run(t, "log", "dump", at).Want(t, exit.OK, "OPEN", "epoch 1, process ")
	stop()
	if m := stat(t, at); m["owner"] != nil || m["epoch"] != 1.0 || m["records"] == 0.0 {
		t.Errorf("%v", m)
	}
}

// TestNoEtcd: an address without etcd is named, and nothing waits for it for long.
func TestNoEtcd(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	at := "etcd://" + l.Addr().String() + "/bank"
	clitest.Run(t, "log", "stat", at).Want(t, exit.Unreachable, "no answer from etcd",
		"Check the addresses of etcd")
	for _, verb := range []string{"init", "stat", "verify", "dump", "adopt"} {
		clitest.Run(t, "log", verb, at+"?ca=/nope").Want(t, exit.Usage, "/nope")
		clitest.Run(t, "log", verb, "etcd://ann@"+l.Addr().String()+"/bank?password=env:NOPE").
			Want(t, exit.Usage, "NOPE")
	}
	clitest.Run(t, "log", "init", "").Want(t, exit.Usage, "the place of the log is empty")
	dir := filepath.Join(t.TempDir(), "a")
	clitest.Run(t, "log", "init", "http://"+dir).Want(t, exit.Usage, "not a URL")
}

// damageInEtcd: verify names the key, and no other command takes the rest for the log.
func damageInEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	at := etcd.URL("damaged")
	clitest.Run(t, "log", "init", at).Want(t, exit.OK)
	own(t, at).Stop(t).Want(t, exit.OK)
	s, err := logstore.Connect(t.Context(), at, logstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	frames, err := s.KV.Range(t.Context(), etcdlog.Range{From: "/damaged/f/", To: "/damaged/f0",
		Limit: 1})
	if err != nil || len(frames.Pairs) == 0 {
		t.Fatalf("%+v, %v", frames, err)
	}
	bad := frames.Pairs[0]
	bad.Value[len(bad.Value)-1] ^= 1
	_, err = s.KV.Txn(t.Context(), etcdlog.Txn{Then: []etcdlog.Op{{Key: bad.Key,
		Value: bad.Value}}})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "log", "verify", at).Want(t, exit.Failure, "FILE", bad.Key,
		"may have been committed")
	clitest.Run(t, "log", "verify", "-o", "json", at).Want(t, exit.Failure, `"file": "`+bad.Key)
	clitest.Run(t, "log", "stat", at).Want(t, exit.Refused, bad.Key,
		"so a missing record proves nothing", "gavel log verify "+at)
}

// recoverInEtcd: the plan is that of a log in a directory, and so is what --apply does.
func recoverInEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	c := clitest.MakeSharedCrash(t, etcd.URL("crashed"))
	awaitFree(t, c.Log)
	command := func(more ...string) []string {
		return slices.Concat([]string{"recover", "--data", c.Log}, c.Resources(), more)
	}
	clitest.Run(t, command()...).Want(t, exit.Failure, "the log has a commit decision",
		"presumed abort", "Run this again with --apply")
	clitest.Run(t, command("--apply")...).Want(t, exit.Usage, "--witness")
	apply := []string{"--apply", "--witness", t.TempDir()}

	s, stop := ownFirmly(t, etcd, "crashed")
	clitest.Run(t, command(apply...)...).Want(t, exit.Refused,
		"in use by the coordinator at "+s.GRPC)
	clitest.Run(t, command()...).Want(t, exit.Failure, "A coordinator uses this log")
	stop()

	clitest.Run(t, command(apply...)...).Want(t, exit.OK, "0 branches remain.")
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}
	if got := c.Has(t, "undecided"); got != [2]bool{} {
		t.Errorf("the undecided transaction is in %v", got)
	}
	clitest.Run(t, command()...).Want(t, exit.OK, "Nothing is in doubt.")
}

// adoptInEtcd: a log gets its own identity, with the decisions that it knows.
func adoptInEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	c := clitest.MakeSharedCrash(t, etcd.URL("restored"))
	old := stat(t, c.Log)["log_id"].(string)
	s, stop := ownFirmly(t, etcd, "restored")
	clitest.Run(t, "log", "adopt", c.Log).Want(t, exit.Refused, "in use by the coordinator at "+
		s.GRPC)
	stop()
	awaitFree(t, c.Log)
	aside := etcd.URL("restored/adopted-")
	clitest.Run(t, "log", "adopt", c.Log).Want(t, exit.OK,
		"with 1 unfinished decisions of log "+old, "the old log is in "+aside)
	if now := stat(t, c.Log); now["log_id"] == old || now["copy"] != false {
		t.Errorf("after the adoption: %v", now)
	}
	args := append([]string{"recover", "--data", c.Log}, c.Resources()...)
	clitest.Run(t, args...).Want(t, exit.Failure, "the log has a commit decision",
		"Undecided branches", ": 2.")
	r := clitest.Run(t, "log", "adopt", c.Log, "-o", "json").Want(t, exit.OK, "new_log_id")
	var a struct {
		Old string `json:"old_files"`
	}
	if err := json.Unmarshal([]byte(r.Out), &a); err != nil || stat(t, a.Old)["copy"] != true {
		t.Errorf("%+v, %v", a, err)
	}
}

// TestSilentEtcdMayHaveWritten: a command that writes cannot know what etcd has done without an
// answer.
func TestSilentEtcdMayHaveWritten(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	at := "etcd://" + l.Addr().String() + "/bank"
	var all sync.WaitGroup
	for _, args := range [][]string{{"init", at}, {"adopt", at}, {"move", clitest.Log(t), at}} {
		all.Go(func() {
			clitest.Run(t, append([]string{"log"}, args...)...).Want(t, exit.Unreachable,
				"the command may have taken effect", "gavel log stat "+at)
		})
	}
	all.Wait()
}

// moveToEtcd: a log goes to etcd and back. It stays the same, and what it had decided is finished.
func moveToEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	c := clitest.MakeCrash(t)
	id, at := stat(t, c.Log)["log_id"].(string), etcd.URL("moved")
	clitest.Run(t, "log", "move", c.Log, clitest.Log(t)).Want(t, exit.Usage, "must be in etcd")
	clitest.Run(t, "log", "move", c.Log, at).Want(t, exit.OK, "log "+id+" is now in "+at,
		"with 1 unfinished decisions")
	if m := stat(t, at); m["log_id"] != id {
		t.Errorf("the log in etcd is %v", m)
	}
	clitest.Run(t, "log", "move", c.Log, at).Want(t, exit.OK, "log "+id+" is now in "+at)
	for _, args := range [][]string{{"log", "stat", c.Log}, {"log", "move", c.Log, at + "2"},
		{"log", "adopt", c.Log}, {"coordinator", "--data", c.Log}} {
		clitest.Run(t, args...).Want(t, exit.Refused, "was moved to "+at)
	}
	clitest.Run(t, "log", "init", c.Log).Want(t, exit.Refused, "which was moved to "+at)
	_, stop := ownFirmly(t, etcd, "moved")
	clitest.Run(t, "log", "move", at, c.Log).Want(t, exit.Refused, "in use by the coordinator at")
	if r := stop(); strings.Contains(r.Err, "cannot watch") ||
		strings.Contains(r.Err, "another coordinator owns") {
		t.Errorf("the first start takes the move for a coordinator:\n%s", r.Err)
	}

	clitest.Run(t, "log", "move", at, c.Log).Want(t, exit.OK, "log "+id+" is now in "+c.Log)
	clitest.Run(t, "log", "stat", at).Want(t, exit.Refused, "was moved to ", c.Log)
	clitest.Run(t, "log", "verify", c.Log).Want(t, exit.OK, "ok: log "+id)
	args := append([]string{"recover", "--apply", "--data", c.Log}, c.Resources()...)
	clitest.Run(t, args...).Want(t, exit.OK, "0 branches remain.")
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}
	if got := c.Has(t, "undecided"); got != [2]bool{} {
		t.Errorf("the undecided transaction is in %v", got)
	}
}

// rightsInEtcd: a user needs the keys of the log, and no others. Without them, a log stays where it
// is.
func rightsInEtcd(t *testing.T, etcd *etcdhost.Cluster) {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	admin := enableAuth(t, etcd)
	defer func() {
		if _, err := admin.AuthDisable(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	at := func(user, log string) string {
		return strings.Replace(etcd.URL(log), "://", "://"+user+"@", 1) + "?password=file:" +
			password
	}
	dir := clitest.Log(t)
	for _, to := range []string{etcd.URL("bank"), at("nobody", "bank"), at("ann", "other")} {
		clitest.Run(t, "log", "init", to).Want(t, exit.Refused, "etcd denies access")
		clitest.Run(t, "log", "move", dir, to).Want(t, exit.Refused, "etcd denies access")
	}
	clitest.Run(t, "log", "move", dir, at("ann", "bank")).Want(t, exit.OK)
	own(t, at("ann", "bank")).Stop(t).Want(t, exit.OK)
	awaitFree(t, at("ann", "bank"))
	for _, verb := range []string{"verify", "adopt", "stat"} {
		clitest.Run(t, "log", verb, at("ann", "bank")).Want(t, exit.OK)
	}
}

// enableAuth makes etcd ask for passwords. The user ann may use the log bank. The client is that of
// an administrator.
func enableAuth(t *testing.T, etcd *etcdhost.Cluster) *clientv3.Client {
	t.Helper()
	connect := func(user, password string) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{Endpoints: etcd.Addresses(), Username: user,
			Password: password, Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	c := connect("", "")
	_, err := c.RoleAdd(t.Context(), "bank")
	if err == nil {
		_, err = c.RoleGrantPermission(t.Context(), "bank", "/bank/", "/bank0",
			clientv3.PermissionType(clientv3.PermReadWrite))
	}
	for user, role := range map[string]string{"root": "root", "ann": "bank"} {
		if err == nil {
			_, err = c.UserAdd(t.Context(), user, "secret")
		}
		if err == nil {
			_, err = c.UserGrantRole(t.Context(), user, role)
		}
	}
	if err == nil {
		_, err = c.AuthEnable(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return connect("root", "secret")
}
