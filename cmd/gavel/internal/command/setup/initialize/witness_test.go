//go:build integration || soak

package initialize_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newResource makes a database, and returns the flag that names it.
func newResource(t *testing.T, s *pghost.Server, name string) string {
	t.Helper()
	must(t, s.CreateDatabase(t.Context(), name))
	t.Setenv(strings.ToUpper(name), s.TCPDSN(name))
	return "--resource=" + name + "=env:" + strings.ToUpper(name)
}

// startOwner returns a coordinator that owns the log.
func startOwner(t *testing.T, args ...string) *clitest.Server {
	t.Helper()
	s := clitest.Start(t, append([]string{"coordinator"}, args...)...)
	clitest.Eventually(t, "the coordinator owns the log", func() bool {
		resp, err := http.Get("http://" + s.HTTP + "/ownerz")
		must(t, err)
		must(t, resp.Body.Close())
		return resp.StatusCode == http.StatusOK
	})
	return s
}

// mustRefuse starts a coordinator, which must end with the code instead of taking the log.
func mustRefuse(t *testing.T, code exit.Code, said string, args ...string) {
	t.Helper()
	s := clitest.Start(t, append([]string{"coordinator"}, args...)...)
	clitest.Eventually(t, "the coordinator ends, or owns the log", func() bool {
		resp, err := http.Get("http://" + s.HTTP + "/ownerz")
		if err != nil {
			return true
		}
		must(t, resp.Body.Close())
		if resp.StatusCode == http.StatusOK {
			t.Fatalf("the coordinator has taken the log, and should have said %q", said)
		}
		return false
	})
	s.Wait(t).Want(t, code, said)
}

// awaitWitness waits until a row of a database's witness meets a condition.
func awaitWitness(t *testing.T, s *pghost.Server, database, condition string) {
	t.Helper()
	clitest.Eventually(t, "the witness has "+condition, func() bool {
		return s.Exec(t.Context(), database,
			"SELECT 1 / count(*) FROM gavel.witness WHERE "+condition) == nil
	})
}

func logEnd(t *testing.T, at string) uint64 {
	t.Helper()
	var stat struct {
		Tail uint64 `json:"tail_lsn"`
	}
	out := clitest.Run(t, "log", "stat", at, "-o", "json").Want(t, exit.OK).Out
	if must(t, json.Unmarshal([]byte(out), &stat)); stat.Tail == 0 {
		t.Fatalf("no end of the log in %s", out)
	}
	return stat.Tail
}

func TestPrintedSQLSetsAWitnessUp(t *testing.T) {
	line := []string{"init", "witness", newResource(t, srv, "printed"), "--role", "gavel"}
	must(t, srv.Exec(t.Context(), "printed", clitest.Run(t, line...).Want(t, exit.OK).Out))
	must(t, srv.Exec(t.Context(), "printed",
		"SET ROLE gavel; INSERT INTO gavel.witness VALUES ('log', 1, 1)"))
	clitest.Run(t, append(line, "--apply")...).Want(t, exit.OK, "are set up for gavel")
	awaitWitness(t, srv, "printed", "log = 'log'")
	clitest.Run(t, append(line, "--application", "app")...).Want(t, exit.Usage)
	must(t, srv.Exec(t.Context(), "printed", "ALTER TABLE gavel.witness DROP COLUMN lsn"))
	clitest.Run(t, append(line, "--apply")...).Want(t, exit.Failure, "does not have the columns")
}

// TestRestoredEtcdIsRefused: the member gets its old files back, so cluster id and epoch are the
// same as before. No coordinator has a directory.
func TestRestoredEtcdIsRefused(t *testing.T) {
	etcd := testdb.Etcd(t, etcdhost.Config{})
	at, bank := etcd.URL("bank"), newResource(t, srv, "bank")
	member, backup := etcd.Members[0], t.TempDir()
	data := filepath.Join(filepath.Dir(member.LogFile()), "data")
	clitest.Run(t, "init", "witness", bank, "--apply").Want(t, exit.OK)
	clitest.Run(t, "log", "init", at, bank).Want(t, exit.OK, "created")
	owner := startOwner(t, "--data", at, bank)
	member.Kill()
	must(t, os.CopyFS(backup, os.DirFS(data)))
	must(t, member.Launch(t.Context()))
	end := logEnd(t, at)
	clitest.Run(t, "resource", "drain", "bank", "--coordinator", owner.GRPC).Want(t, exit.OK)
	awaitWitness(t, srv, "bank", fmt.Sprint("epoch = 1 AND lsn > ", end))
	clitest.Run(t, "coordinator", "--check", "--data", at, bank).Want(t, exit.OK,
		"only one server has a witness (bank)")
	owner.Stop(t).Want(t, exit.OK)

	member.Kill()
	must(t, os.RemoveAll(data))
	must(t, os.CopyFS(data, os.DirFS(backup)))
	must(t, member.Launch(t.Context()))
	const objection = "witness at resource bank"
	mustRefuse(t, exit.Refused, objection, "--data", at, bank)
	clitest.Eventually(t, "the restored lease has ended", func() bool {
		return strings.Contains(clitest.Run(t, "log", "stat", at).Out, "not in use")
	})
	clitest.Run(t, "recover", "--apply", "--data", at, bank).Want(t, exit.Refused, objection)
	clitest.Run(t, "doctor", "--data", at, bank).Want(t, exit.Failure, "the log was set back")
	clitest.Run(t, "log", "init", "--if-missing", etcd.URL("lost"), bank).Want(t, exit.Refused,
		"a witness in the resources saw one")
	clitest.Run(t, "log", "init", "--if-missing", at, "--resource",
		"down=postgres://"+testmain.RefusingAddr(t)+"/down").Want(t, exit.OK, "already")

	clitest.Run(t, "log", "adopt", at).Want(t, exit.OK)
	startOwner(t, "--data", at, bank).Stop(t).Want(t, exit.OK)
}

// TestLogInPostgresNeedsAWitnessElsewhere also adds a witness while the coordinator runs.
func TestLogInPostgresNeedsAWitnessElsewhere(t *testing.T) {
	home := testdb.StartPostgres(t, pghost.Config{Name: "log"})
	t.Setenv("LOG", home.TCPDSN("postgres"))
	near, far := newResource(t, home, "near"), newResource(t, srv, "far")
	args := []string{"--data", "env:LOG", near}
	clitest.Run(t, "log", "init", "env:LOG").Want(t, exit.OK)
	clitest.Run(t, "init", "witness", near, "--apply").Want(t, exit.OK)
	const own = "a witness on the log's own server would be lost with the log (near)"
	mustRefuse(t, exit.Refused, own, append(args, far)...)
	clitest.Run(t, slices.Concat([]string{"coordinator", "--check"}, args)...).
		Want(t, exit.Failure, own, "a PostgreSQL resource on a further server")
	clitest.Run(t, "recover", "--apply", "--data", "env:LOG", near, "--resource",
		"down=postgres://"+testmain.RefusingAddr(t)+"/down").
		Want(t, exit.Unreachable, "may be a witness cannot be asked: resource down")

	t.Setenv("ADMIN_URL", srv.TCPDSN("far"))
	found := clitest.Run(t, slices.Concat([]string{"coordinator", "--check", far}, args)...)
	clitest.Paste(t, found.Out, "gavel init witness --resource far=").Want(t, exit.OK)
	file := filepath.Join(t.TempDir(), "coordinator.yaml")
	must(t, os.WriteFile(file, []byte("accept-no-witness: true\n"), 0o600))
	owner := startOwner(t, append(args, "--config", file)...)
	must(t, os.WriteFile(file, []byte("resource: {far: 'env:FAR'}\n"), 0o600))
	clitest.Run(t, "resource", "add", "far", "--coordinator", owner.GRPC).Want(t, exit.OK)
	awaitWitness(t, srv, "far", "epoch = 1")
	owner.Stop(t).Want(t, exit.OK, "may go unnoticed")

	startOwner(t, append(args, far, "--resource",
		"down=postgres://"+testmain.RefusingAddr(t)+"/down")...).Stop(t).Want(t, exit.OK)
	awaitWitness(t, srv, "far", "epoch = 2")
}

// TestCopiedServerGetsAWitnessDirectory: the servers share a system identifier, as those from one
// machine image do. Without the directory, the trial must report the coordinator's refusal.
func TestCopiedServerGetsAWitnessDirectory(t *testing.T) {
	s := newSite(t, "0")
	copied := testdb.StartPostgres(t, pghost.Config{Name: "copy", StandbyOf: s.srv})
	must(t, copied.Promote(t.Context()))
	s.write(s.dir+".url", copied.TCPDSN("gavel"))
	s.init(s.resource("orders"), "--application=app", "--data=file:"+s.dir+".url", "--apply").
		Want(t, exit.Failure, "no resource can be the log's witness", "Restart the server")
	s.restart()

	s.write(s.config, strings.Replace(s.files()[s.config], "\nwitness:", "\n#witness:", 1))
	r := s.init("--apply").Want(t, exit.Failure, "no witness outside its own server")
	if strings.Contains(r.Err, "--coordinator") {
		t.Error("the next step names the temporary coordinator")
	}
}
