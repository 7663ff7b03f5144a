//go:build soak

package initialize_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// upgradeScript replaces the cluster in the working directory. It takes the directories of the old
// and the new programs, and the manual's command for the setting. The copied files have the port.
const upgradeScript = `mv data old
checksums=$("$1/pg_controldata" old | sed -n 's/.*checksum version: *0$/--no-data-checksums/p')
"$2/initdb" -D data -N -U postgres -E UTF8 --no-locale $checksums
"$2/pg_upgrade" -U postgres -N -b "$1" -B "$2" -d old -D data -s "$PWD"
cp old/*.conf data
: > data/postgresql.auto.conf
NEW_DATA=data sh -c "$3"`

// upgradeServer runs pg_upgrade to version 18, and starts the new server at the same address.
func (s *site) upgradeServer(conf pghost.Config, keepSetting string) {
	s.Helper()
	old, err := pghost.Find()
	s.must(err)
	bin := filepath.Join(testmain.Tool(s.T, "postgresql-18"), "bin")
	s.must(s.srv.Stop(s.Context()))
	cmd := exec.CommandContext(s.Context(), "sh", "-ec", upgradeScript, "sh", old.BinDir, bin,
		keepSetting)
	cmd.Dir, cmd.Env = conf.Dir, append(os.Environ(), "LC_ALL=C")
	if os.Geteuid() == 0 {
		data, err := os.Stat(s.srv.DataDir())
		s.must(err)
		user := data.Sys().(*syscall.Stat_t)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: user.Uid, Gid: user.Gid}}
	}
	testproc.MustRun(s.T, cmd)
	s.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	s.srv, err = pghost.Start(s.Context(), conf)
	s.must(err)
	s.Cleanup(func() { s.must(s.srv.Stop(context.WithoutCancel(s.Context()))) })
}

func TestDocumentedUpgradeOfPostgreSQL(t *testing.T) {
	// The server may run as another user, who cannot enter t.TempDir.
	dir, err := os.MkdirTemp("", "gavel-upgrade-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { (&site{T: t}).must(os.RemoveAll(dir)) })
	conf := pghost.Config{Dir: dir, Settings: map[string]string{"max_prepared_transactions": "0"}}
	s := newSiteOn(t, testdb.StartPostgres(t, conf))
	s.initBoth("--apply", "--grpc", testmain.ReservedAddr(t), "--http", testmain.ReservedAddr(t)).
		Want(t, exit.Failure, "Restart the server")
	s.restart()
	page, err := os.ReadFile("../../../../../../docs/operations/upgrade.md")
	s.must(err)

	const accept = "gavel recover --apply --accept-identity billing,orders --config "
	run := func(args ...string) clitest.Result {
		return clitest.Run(t, append(args, "--config", s.config)...)
	}
	var status clitest.Result
	wantAdvice := func(t *testing.T) {
		t.Helper()
		defer func() { t.Log(status.Out) }()
		testmain.Await(t, "the command in the status", func() bool {
			status = run("status")
			return strings.Contains(status.Out, "run: "+accept)
		})
		t.Log(run("doctor").Want(t, exit.Failure, "fix: "+accept).Out)
	}
	t.Run("running coordinator", func(t *testing.T) {
		startCoordinator(t, s.config)
		s.init("--apply").Want(t, exit.OK, trialPassed)
		run("resource", "drain", "orders").Want(t, exit.OK)
		run("resource", "drain", "billing").Want(t, exit.OK)
		s.upgradeServer(conf, s.findLine(clitest.Result{Out: string(page)}, "echo "))
		wantAdvice(t)
	})
	t.Run("restarted coordinator", func(t *testing.T) {
		startCoordinator(t, s.config)
		wantAdvice(t)
	})
	run("doctor").Want(t, exit.Failure, "fix: "+accept)

	clitest.Paste(t, status.Out, accept).Want(t, exit.OK)
	startCoordinator(t, s.config)
	s.init("--apply").Want(t, exit.OK, "PostgreSQL 18", trialPassed)
	run("doctor").Want(t, exit.OK)
}
