package mariahost

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
)

// ErrStopped is returned by calls made after [Server.Stop].
var ErrStopped = dbserver.ErrStopped

func serverKind() dbserver.Kind {
	return dbserver.Kind{Prefix: "gavel-maria-", Users: []string{"mysql", "nobody"}, PIDFile: "pid",
		Stop: syscall.SIGTERM, Orphan: syscall.SIGKILL,
		Env: []string{"PATH=" + os.Getenv("PATH") + debianPath, "HOME=/nonexistent"}}
}

// Config configures a server. The zero Config is valid.
type Config struct {
	// Name appears in messages. Defaults to "mariadb", also for MySQL.
	Name string
	// Settings are options of the server without their dashes, e.g. "server_id=7". They override
	// the defaults.
	Settings []string
}

// Server is a MariaDB or MySQL server that this process started. Its methods may be called
// concurrently; Kill, Restart and Stop are serialized.
type Server struct {
	inst Installation
	conf Config
	host dbserver.Server
}

// Start creates a data directory, starts a server, and returns when the server accepts queries. On
// failure it removes the directory, and the error includes the last lines of the server log. The
// root account has no password.
func (i Installation) Start(ctx context.Context, conf Config) (*Server, error) {
	conf.Name = cmp.Or(conf.Name, "mariadb")
	s := &Server{inst: i, conf: conf}
	err := s.host.Start(ctx, serverKind(), "", false, func() error {
		if err := s.initDataDir(ctx); err != nil {
			return err
		}
		return s.launch(ctx)
	})
	if err != nil {
		return nil, fmt.Errorf("mariahost: start %s: %w", conf.Name, err)
	}
	return s, nil
}

func (s *Server) initDataDir(ctx context.Context) error {
	program, args := s.inst.Install, []string{"--auth-root-authentication-method=normal",
		"--skip-test-db", "--skip-name-resolve"}
	if s.inst.MySQL() {
		program, args = s.inst.Server, []string{"--initialize-insecure"}
	}
	_, err := s.host.Tool(ctx, program, append(s.directoryArgs(), args...)...)
	return err
}

// directoryArgs returns the options that confine a program to the server's directory. The tmpdir is
// private because a starting server deletes all temporary tables in it.
func (s *Server) directoryArgs() []string {
	return []string{"--no-defaults", "--datadir=" + s.host.DataDir(),
		"--tmpdir=" + s.host.SocketDir()}
}

func (s *Server) socketPath() string { return filepath.Join(s.host.SocketDir(), "s") }

// LogFile returns the path of the server log.
func (s *Server) LogFile() string { return s.host.LogFile() }

// launch starts the process and waits until it accepts queries.
func (s *Server) launch(ctx context.Context) error {
	args := append(s.directoryArgs(), "--socket="+s.socketPath(),
		"--pid-file="+filepath.Join(s.host.Dir(), serverKind().PIDFile),
		"--skip-networking", "--skip-name-resolve", "--innodb-flush-log-at-trx-commit=1",
		"--innodb-buffer-pool-size=64M", "--max-connections=400")
	if s.inst.MySQL() {
		// Disable the X protocol, whose default socket all servers on the host would share.
		args = append(args, "--innodb-redo-log-capacity=64M", "--mysqlx=0")
	} else {
		args = append(args, "--innodb-log-file-size=32M")
	}
	for _, setting := range s.conf.Settings {
		args = append(args, "--"+setting)
	}
	return s.host.Launch(ctx, s.inst.Server, args, s.checkDataDir)
}

// checkDataDir verifies that the server on the socket uses this Server's data directory.
func (s *Server) checkDataDir(ctx context.Context) error {
	var dir string
	err := s.withRoot(ctx, func(db *sql.DB) error {
		return db.QueryRowContext(ctx, "SELECT @@datadir").Scan(&dir)
	})
	if err == nil && filepath.Clean(dir) != s.host.DataDir() {
		return fmt.Errorf("%w, with its data in %s", dbserver.ErrStranger, dir)
	}
	return err
}

// withRoot calls do with a temporary connection pool for the root account.
func (s *Server) withRoot(ctx context.Context, do func(*sql.DB) error) error {
	db, err := sql.Open("mysql", s.DSN("root", ""))
	if err != nil {
		return err
	}
	defer db.Close()
	return do(db)
}

// DSN returns the address for an account without a password. database may be empty.
func (s *Server) DSN(account, database string) string {
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.DBName = account, "unix", s.socketPath(), database
	c.Logger = &mysql.NopLogger{}
	return c.FormatDSN()
}

// MySQL reports whether the server is MySQL rather than MariaDB.
func (s *Server) MySQL() bool { return s.inst.MySQL() }

// PID returns the server's process ID, or 0 if the server is not running.
func (s *Server) PID() int { return s.host.PID() }

// Exec runs statements as root, one after the other.
func (s *Server) Exec(ctx context.Context, statements ...string) error {
	return s.withRoot(ctx, func(db *sql.DB) error {
		for _, statement := range statements {
			if _, err := db.ExecContext(ctx, statement); err != nil {
				return fmt.Errorf("mariahost: run %q at %s: %w", statement, s.conf.Name, err)
			}
		}
		return nil
	})
}

// Kill sends SIGKILL and waits for the server to exit. Unlike a power failure, it preserves writes
// that the operating system has buffered.
func (s *Server) Kill() { s.host.Kill() }

// Restart starts the server again at the same address. A running server is stopped cleanly first.
// If settings are given, they replace Config.Settings. Restart returns when crash recovery is
// complete and the server accepts queries.
func (s *Server) Restart(ctx context.Context, settings ...string) error {
	err := s.host.Update(func() error {
		if settings != nil {
			s.conf.Settings = slices.Clone(settings)
		}
		return s.launch(ctx)
	})
	if err != nil {
		return fmt.Errorf("mariahost: restart %s: %w", s.conf.Name, err)
	}
	return nil
}

// Stop shuts the server down permanently and removes its directory. It sends SIGTERM, then SIGKILL
// if necessary, and waits for the exit. A second Stop does nothing.
func (s *Server) Stop(ctx context.Context) error {
	if err := s.host.Stop(ctx); err != nil {
		return fmt.Errorf("mariahost: stop %s: %w", s.conf.Name, err)
	}
	return nil
}
