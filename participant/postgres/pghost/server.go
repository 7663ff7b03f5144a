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

	"github.com/gavel-tx/gavel/internal/dbserver"
	"github.com/gavel-tx/gavel/internal/pgurl"
)

var (
	// ErrStranger is returned when the server that answers at the address is not the one that was
	// started.
	ErrStranger = dbserver.ErrStranger
	// ErrInUse is returned when another process has started a server in the same directory.
	ErrInUse = dbserver.ErrInUse
	// ErrStopped is returned by calls on a server that was stopped for good.
	ErrStopped = dbserver.ErrStopped
)

const (
	superuser = "postgres"
	// startTries bounds the ports that Start tries: another process can take a free port between
	// the moment it is found and the moment the server binds it.
	startTries = 5
	// restartTimeout bounds the time for which Restart tries again.
	restartTimeout = 60 * time.Second
)

// kind is how PostgreSQL runs: SIGINT is its fast shutdown, SIGQUIT its immediate one.
func kind() dbserver.Kind {
	return dbserver.Kind{Prefix: "gavel-pg-", Users: []string{"postgres", "nobody"},
		PIDFile: "data/postmaster.pid", Stop: syscall.SIGINT, Orphan: syscall.SIGQUIT}
}

// Config says how to run a server. The zero Config is a good one.
type Config struct {
	// Name appears in messages and in the server's process title. Defaults to "postgres".
	Name string
	// Dir holds everything of the server. If it has a cluster already, that one is started, at the
	// port that it had if that is free. Defaults to a private temporary directory. A path with a
	// comma is refused.
	Dir string
	// Settings are put into the server's configuration, e.g. "max_connections": "300". They win
	// over the defaults: max_prepared_transactions 200, fsync on.
	Settings map[string]string
	// KeepDir keeps the temporary directory at Stop. A Dir that the caller named is always kept.
	KeepDir bool
	// StandbyOf makes the new server a streaming hot standby of that one. It starts as a copy of
	// it, and becomes a primary by [Server.Promote].
	StandbyOf *Server
}

// Server is a PostgreSQL server that this process started. Its methods may be called concurrently;
// those that start and end it wait for each other.
type Server struct {
	inst Installation
	conf Config
	host dbserver.Server

	// These do not change once the server has started.
	port     int
	systemID uint64
	password string
}

// Start makes a cluster if there is none, starts it, and returns when it answers queries. A server
// that does not come up leaves nothing behind, and the error ends with the last lines of its log.
func (i Installation) Start(ctx context.Context, conf Config) (*Server, error) {
	conf.Name = cmp.Or(conf.Name, "postgres")
	s := &Server{inst: i, conf: conf}
	err := s.host.Start(ctx, kind(), conf.Dir, conf.KeepDir, func() error { return s.open(ctx) })
	if err != nil {
		return nil, fmt.Errorf("pghost: start %s: %w", conf.Name, err)
	}
	return s, nil
}

// Start is [Ensure] without installing, followed by [Installation.Start].
func Start(ctx context.Context, conf Config) (*Server, error) {
	inst, err := Find()
	if err != nil {
		return nil, err
	}
	return inst.Start(ctx, conf)
}

// StartAll starts servers at the same time. If one does not start, the others are stopped.
func (i Installation) StartAll(ctx context.Context, confs ...Config) ([]*Server, error) {
	servers, errs := make([]*Server, len(confs)), make([]error, len(confs))
	var join sync.WaitGroup
	for n, conf := range confs {
		join.Go(func() { servers[n], errs[n] = i.Start(ctx, conf) })
	}
	join.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, errors.Join(err, StopAll(context.WithoutCancel(ctx), servers...))
	}
	return servers, nil
}

// StopAll stops servers. It passes over those that are nil.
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
	if err := s.makeCluster(ctx); err != nil {
		return err
	}
	var err error
	if s.systemID, err = s.readSystemID(ctx); err != nil {
		return err
	}
	s.port = s.keptPort()
	for range startTries {
		if s.port == 0 || busy(s.port) {
			if s.port, err = dbserver.FreePort(); err != nil {
				return err
			}
		}
		// Only a stranger on the port is worth another try; everything else fails the same way
		// again.
		if err = s.launch(ctx); !errors.Is(err, ErrStranger) {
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

// launch starts the processes and waits until the right server answers.
func (s *Server) launch(ctx context.Context) error {
	if err := s.configure(); err != nil {
		return err
	}
	err := s.host.Launch(ctx, s.inst.program("postgres"), []string{"-D", s.DataDir()}, s.checkBoth)
	if errors.Is(err, dbserver.ErrEnded) && busy(s.port) {
		return fmt.Errorf("%w: port %d", ErrStranger, s.port)
	}
	return err
}

// busy reports whether another process listens on a port.
func busy(port int) bool {
	l, err := net.Listen("tcp4", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		return true
	}
	l.Close()
	return false
}

// checkBoth compares the identity over the socket and over the port: another server may have
// either.
func (s *Server) checkBoth(ctx context.Context) error {
	for _, dsn := range []string{s.DSN("postgres"), s.TCPDSN("postgres")} {
		if err := s.check(ctx, dsn); err != nil {
			return err
		}
	}
	return nil
}

func (s *Server) check(ctx context.Context, dsn string) error {
	conn, err := pgx.Connect(ctx, dsn)
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok && refused.Code == "28P01" {
		// The password is random, so a server that refuses it is another one.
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

// DSN is the address of a database over the Unix socket, as superuser, without a password.
func (s *Server) DSN(database string) string {
	q := url.Values{"host": {s.host.SocketDir()}, "port": {strconv.Itoa(s.port)}}
	u := url.URL{Scheme: "postgres", User: url.User(superuser), Path: "/" + database,
		RawQuery: pgurl.EncodeQuery(q)}
	return u.String()
}

// TCPDSN is the address of a database over 127.0.0.1, as superuser, with its password in it.
func (s *Server) TCPDSN(database string) string {
	u := url.URL{Scheme: "postgres", User: url.UserPassword(superuser, s.password),
		Host: net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)), Path: "/" + database,
		RawQuery: "sslmode=disable"}
	return u.String()
}

// Port is the TCP port on 127.0.0.1. It stays the same over restarts.
func (s *Server) Port() int { return s.port }

// SystemID is the cluster's system identifier. A standby has its primary's.
func (s *Server) SystemID() uint64 { return s.systemID }

// PID is the process id of the postmaster, or 0 when it does not run.
func (s *Server) PID() int { return s.host.PID() }

// Ended returns a channel that is closed when the current server process has ended.
func (s *Server) Ended() <-chan struct{} { return s.host.Ended() }

// CreateDatabase makes an empty database.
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

// Kill ends the postmaster and all its children at once by SIGKILL, as a crash of the machine
// would, except that what the operating system has buffered stays. It returns when they are gone.
func (s *Server) Kill() { s.host.Kill() }

// Restart starts the server again, at the same addresses, after a Kill; a server that runs is
// stopped cleanly first. It returns when queries are answered, that is after crash recovery.
func (s *Server) Restart(ctx context.Context) error {
	// The sessions of a server that was killed go on for a moment, and as long as one of them holds
	// on to its memory no other server starts on the same data.
	limit := time.Now().Add(restartTimeout)
	err := s.host.Update(func() error {
		for {
			err := s.launch(ctx)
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

// Configure changes settings and makes the running server read them. Settings that only a restart
// changes take effect at the next one.
func (s *Server) Configure(ctx context.Context, settings map[string]string) error {
	err := s.host.Update(func() error {
		all := map[string]string{}
		maps.Copy(all, s.conf.Settings)
		maps.Copy(all, settings)
		s.conf.Settings = all
		return s.configure()
	})
	if err != nil {
		return fmt.Errorf("pghost: configure %s: %w", s.conf.Name, err)
	}
	return s.Exec(ctx, "postgres", "SELECT pg_reload_conf()")
}

// Stop ends the server for good and removes its directory, unless that is to be kept. It waits
// until no process of it is left: first politely for twenty seconds or until ctx ends, then by
// SIGKILL. A second Stop does nothing.
func (s *Server) Stop(ctx context.Context) error {
	if err := s.host.Stop(ctx); err != nil {
		return fmt.Errorf("pghost: stop %s: %w", s.conf.Name, err)
	}
	return nil
}
