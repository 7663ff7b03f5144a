package pghost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
	"github.com/gavel-tx/gavel/internal/base/dsn/pgurl"
)

var (
	// ErrStranger is returned if a different server responds at the started server's address.
	ErrStranger = dbserver.ErrStranger
	// ErrInUse is returned when another process has started a server in the same directory.
	ErrInUse = dbserver.ErrInUse
	// ErrStopped is returned by calls on a server after [Server.Stop].
	ErrStopped = dbserver.ErrStopped
)

const (
	superuser = "postgres"
	// maxStartAttempts limits the ports that Start tries. Another process can take a free port
	// before the server binds it.
	maxStartAttempts = 5
	// restartTimeout limits how long Restart retries.
	restartTimeout = 60 * time.Second
)

// serverKind describes PostgreSQL to dbserver. SIGINT is fast shutdown, and SIGQUIT is immediate.
func serverKind() dbserver.Kind {
	return dbserver.Kind{Prefix: "gavel-pg-", Users: []string{"postgres", "nobody"},
		PIDFile: "data/postmaster.pid", Stop: syscall.SIGINT, Orphan: syscall.SIGQUIT}
}

// Config configures a server. The zero value is valid.
type Config struct {
	// Name appears in messages and in the server's process title. Defaults to "postgres".
	Name string
	// Dir holds all the server's files, and must not contain a comma. An existing cluster is
	// reused, with its previous port if that is free. Defaults to a private temporary directory.
	Dir string
	// Settings are added to the server's configuration, e.g. "max_connections": "300". They
	// override the defaults: max_prepared_transactions 200, fsync on.
	Settings map[string]string
	// KeepDir keeps the temporary directory at Stop. A Dir that the caller named is always kept.
	KeepDir bool
	// StandbyOf makes the new server a streaming hot standby of the given primary. Use
	// [Server.Promote] to promote the standby.
	StandbyOf *Server
}

// Server is a PostgreSQL server that this process started. It is safe for concurrent use. Methods
// that start or stop the server are serialized.
type Server struct {
	inst Installation
	conf Config
	host dbserver.Server

	// These do not change once the server has started.
	port     int
	systemID uint64
	password string
}

// Start creates a cluster if necessary, starts it, and waits until it accepts queries. On failure,
// Start cleans up, and the error ends with the last lines of the server log.
func (i Installation) Start(ctx context.Context, conf Config) (*Server, error) {
	conf.Name = cmp.Or(conf.Name, "postgres")
	s := &Server{inst: i, conf: conf}
	err := s.host.Start(ctx, serverKind(), conf.Dir, conf.KeepDir,
		func() error { return s.open(ctx) })
	if err != nil {
		return nil, fmt.Errorf("pghost: start %s: %w", conf.Name, err)
	}
	return s, nil
}

// Start calls [Find] and then [Installation.Start].
func Start(ctx context.Context, conf Config) (*Server, error) {
	inst, err := Find()
	if err != nil {
		return nil, err
	}
	return inst.Start(ctx, conf)
}

// StartAll starts servers in parallel. If any server fails to start, the others are stopped.
func (i Installation) StartAll(ctx context.Context, confs ...Config) ([]*Server, error) {
	servers, errs := make([]*Server, len(confs)), make([]error, len(confs))
	var wg sync.WaitGroup
	for n, conf := range confs {
		wg.Go(func() { servers[n], errs[n] = i.Start(ctx, conf) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, errors.Join(err, StopAll(context.WithoutCancel(ctx), servers...))
	}
	return servers, nil
}

// StopAll stops servers, and skips nil entries.
func StopAll(ctx context.Context, servers ...*Server) error {
	var errs []error
	for _, s := range servers {
		if s != nil {
			errs = append(errs, s.Stop(ctx))
		}
	}
	return errors.Join(errs...)
}

func (s *Server) open(ctx context.Context) error {
	if strings.Contains(s.Dir(), ",") {
		return fmt.Errorf("the path %s has a comma, so PostgreSQL would read it as a list: "+
			"use another directory", s.Dir())
	}
	if err := s.ensureCluster(ctx); err != nil {
		return err
	}
	var err error
	if s.systemID, err = s.readSystemID(ctx); err != nil {
		return err
	}
	s.port = s.previousPort()
	for range maxStartAttempts {
		if s.port == 0 || isPortInUse(s.port) {
			if s.port, err = dbserver.FreePort(); err != nil {
				return err
			}
		}
		// Retry only if another process took the port. Other errors would recur.
		if err = s.startPostmaster(ctx); !errors.Is(err, ErrStranger) {
			return err
		}
	}
	return err
}

// LogFile is where the server writes its messages.
func (s *Server) LogFile() string { return s.host.LogFile() }

// Name returns the name that Config gave the server.
func (s *Server) Name() string { return s.conf.Name }

// Dir holds all files of the server. Files that a caller adds to a temporary directory are removed
// with it, also after a crash.
func (s *Server) Dir() string { return s.host.Dir() }

// DataDir is the cluster's data directory.
func (s *Server) DataDir() string { return s.host.DataDir() }

// startPostmaster starts the server, and waits until it responds with the expected identity.
func (s *Server) startPostmaster(ctx context.Context) error {
	if err := s.writeConf(); err != nil {
		return err
	}
	err := s.host.Launch(ctx, s.inst.programPath("postgres"), []string{"-D", s.DataDir()},
		s.verifyAddresses)
	if errors.Is(err, dbserver.ErrEnded) && isPortInUse(s.port) {
		return fmt.Errorf("%w: port %d", ErrStranger, s.port)
	}
	return err
}

func isPortInUse(port int) bool {
	l, err := net.Listen("tcp4", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		return true
	}
	l.Close()
	return false
}

// verifyAddresses checks the identity on the socket and the port. Another server may own either.
func (s *Server) verifyAddresses(ctx context.Context) error {
	for _, dsn := range []string{s.DSN("postgres"), s.TCPDSN("postgres")} {
		if err := s.verifySystemID(ctx, dsn); err != nil {
			return err
		}
	}
	return nil
}

func (s *Server) verifySystemID(ctx context.Context, dsn string) error {
	conn, err := pgx.Connect(ctx, dsn)
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok && refused.Code == "28P01" {
		// The password is random, so a server that rejects it is a different server.
		return fmt.Errorf("%w: it refuses our password", ErrStranger)
	}
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	var id string
	const ask = "SELECT system_identifier::text FROM pg_control_system()"
	if err := conn.QueryRow(ctx, ask).Scan(&id); err != nil {
		return err
	}
	if id != strconv.FormatUint(s.systemID, 10) {
		return fmt.Errorf("%w: its system identifier is %s, not %d", ErrStranger, id, s.systemID)
	}
	return nil
}

// DSN returns the superuser's URL for a database over the Unix socket. It needs no password.
func (s *Server) DSN(database string) string {
	q := url.Values{"host": {s.host.SocketDir()}, "port": {strconv.Itoa(s.port)}}
	u := url.URL{Scheme: "postgres", User: url.User(superuser), Path: "/" + database,
		RawQuery: pgurl.EncodeQuery(q)}
	return u.String()
}

// TCPDSN returns the superuser's URL for a database over 127.0.0.1, including the password.
func (s *Server) TCPDSN(database string) string {
	u := url.URL{Scheme: "postgres", User: url.UserPassword(superuser, s.password),
		Host: net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)), Path: "/" + database,
		RawQuery: "sslmode=disable"}
	return u.String()
}

// Port is the TCP port on 127.0.0.1. It stays the same over restarts.
func (s *Server) Port() int { return s.port }

// SystemID returns the cluster's system identifier, which a standby shares with its primary.
func (s *Server) SystemID() uint64 { return s.systemID }

// PID is the process id of the postmaster, or 0 when it does not run.
func (s *Server) PID() int { return s.host.PID() }

// Ended returns a channel that is closed when the current server process has ended.
func (s *Server) Ended() <-chan struct{} { return s.host.Ended() }

// CreateDatabase creates an empty database.
func (s *Server) CreateDatabase(ctx context.Context, name string) error {
	return s.Exec(ctx, "postgres", "CREATE DATABASE "+pgx.Identifier{name}.Sanitize())
}

// Exec runs SQL text, one or several statements, as superuser in a database.
func (s *Server) Exec(ctx context.Context, database, sql string) error {
	conn, err := pgx.Connect(ctx, s.DSN(database))
	if err != nil {
		return fmt.Errorf("pghost: connect to %s: %w", s.conf.Name, err)
	}
	defer conn.Close(context.WithoutCancel(ctx))
	if _, err := conn.PgConn().Exec(ctx, sql).ReadAll(); err != nil {
		return fmt.Errorf("pghost: run SQL at %s: %w", s.conf.Name, err)
	}
	return nil
}

// Kill sends SIGKILL to the postmaster and all its children, and waits until they exit. This
// simulates a machine crash, except that the operating system's buffers survive.
func (s *Server) Kill() { s.host.Kill() }

// Restart starts the server again at the same addresses, for example after Kill. A running server
// is stopped cleanly first. Restart returns when recovery is complete and queries are accepted.
func (s *Server) Restart(ctx context.Context) error {
	// The backends of a killed server may linger briefly. A new server cannot start on the data
	// directory while any of them is attached to the shared memory.
	limit := time.Now().Add(restartTimeout)
	err := s.host.Update(func() error {
		for {
			err := s.startPostmaster(ctx)
			if !errors.Is(err, dbserver.ErrEnded) || time.Now().After(limit) ||
				!dbserver.Pause(ctx) {
				return err
			}
		}
	})
	if err != nil {
		return fmt.Errorf("pghost: restart %s: %w", s.conf.Name, err)
	}
	return nil
}

// Configure changes settings and reloads the configuration. Settings that require a restart take
// effect at the next restart.
func (s *Server) Configure(ctx context.Context, settings map[string]string) error {
	err := s.host.Update(func() error {
		all := map[string]string{}
		maps.Copy(all, s.conf.Settings)
		maps.Copy(all, settings)
		s.conf.Settings = all
		return s.writeConf()
	})
	if err != nil {
		return fmt.Errorf("pghost: configure %s: %w", s.conf.Name, err)
	}
	return s.Exec(ctx, "postgres", "SELECT pg_reload_conf()")
}

// Stop shuts the server down permanently, and removes its directory (see [Config.KeepDir]). It
// waits until all processes exit, and sends SIGKILL after 20 s or when ctx is done. Stop is
// idempotent.
func (s *Server) Stop(ctx context.Context) error {
	if err := s.host.Stop(ctx); err != nil {
		return fmt.Errorf("pghost: stop %s: %w", s.conf.Name, err)
	}
	return nil
}
