package testdb

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Pgbouncer starts pgbouncer before a server that an earlier need has started, and puts its
// HOST:PORT at a variable of the package. Databases has the settings of each name that it serves,
// such as "dbname=bank user=app pool_mode=transaction". It asks for no password, and the user app
// may reload it.
func Pgbouncer(address *string, server **pghost.Server, databases map[string]string) testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		dir, err := s.TempDir()
		if err != nil {
			return err
		}
		port, err := s.ReservedPort()
		if err != nil {
			return err
		}
		*address = fmt.Sprint("127.0.0.1:", port)
		p, err := LaunchPgbouncer(*server, dir, port, databases)
		if p != nil {
			s.Cleanup(func() error { p.Kill(); return nil })
		}
		return err
	})
}

// StartPgbouncer is [Pgbouncer] for one test. It returns the HOST:PORT.
func StartPgbouncer(t testing.TB, server *pghost.Server, databases map[string]string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "gavel-test-") // Other users cannot reach t.TempDir.
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, func(context.Context) error { return os.RemoveAll(dir) })
	port := testmain.ReservedPort(t)
	p, err := LaunchPgbouncer(server, dir, port, databases)
	if p != nil {
		t.Cleanup(p.Kill)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", port)
}

// LaunchPgbouncer may return a process together with an error. The caller must kill it.
func LaunchPgbouncer(
	server *pghost.Server, dir string, port int, databases map[string]string,
) (*testproc.Process, error) {
	// It refuses to run as root, and its user must be able to make a socket.
	if err := os.Chmod(dir, 0o777); err != nil {
		return nil, err
	}
	to, err := pgconn.ParseConfig(server.DSN("postgres"))
	if err != nil {
		return nil, err
	}
	data, err := os.Stat(server.DataDir())
	if err != nil {
		return nil, err
	}
	owner := data.Sys().(*syscall.Stat_t)
	as := &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}
	var b strings.Builder
	b.WriteString("[databases]\n")
	for name, settings := range databases {
		fmt.Fprintf(&b, "%s = host=%s port=%d %s\n", name, to.Host, to.Port, settings)
	}
	file := filepath.Join(dir, "pgbouncer.ini")
	settings := fmt.Sprintf("%s[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = %d\n"+
		"unix_socket_dir = %s\nauth_type = any\nadmin_users = app\nmax_client_conn = 900\n"+
		"ignore_startup_parameters = extra_float_digits\n", b.String(), port, dir)
	if err := os.WriteFile(file, []byte(settings), 0o644); err != nil {
		return nil, err
	}
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program = "/usr/sbin/pgbouncer"
	}
	cmd := exec.Command(program, file)
	cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	// If it changed its user itself, it would no longer end with this process.
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = as
	}
	p, err := testproc.Launch(cmd, filepath.Join(dir, "log"))
	if err != nil {
		return nil, fmt.Errorf("start pgbouncer, which is a package of Debian: %w", err)
	}
	// It makes its Unix socket after it has got the port.
	return p, p.Await("the socket", func() bool {
		conn, err := net.Dial("unix", filepath.Join(dir, fmt.Sprint(".s.PGSQL.", port)))
		return err == nil && conn.Close() == nil
	})
}
