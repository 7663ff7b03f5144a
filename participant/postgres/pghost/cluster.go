package pghost

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
)

// confFile is the part of a cluster's configuration that belongs to this package. postgresql.conf
// includes it, so it can be rewritten as a whole before every start.
const confFile = "gavel.conf"

// ensureCluster creates a missing data directory with initdb, or by copying a primary or template.
// It rejects a directory from another major version, with a clearer error than the server's.
func (s *Server) ensureCluster(ctx context.Context) error {
	if err := s.loadPassword(); err != nil {
		return err
	}
	version, err := os.ReadFile(filepath.Join(s.DataDir(), "PG_VERSION"))
	if err == nil {
		if had := strings.TrimSpace(string(version)); had != strconv.Itoa(s.inst.Major) {
			return fmt.Errorf("%s was made by PostgreSQL %s, the programs in %s are version %d",
				s.DataDir(), had, s.inst.BinDir, s.inst.Major)
		}
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Build under a temporary name, so an incomplete cluster is never started.
	tempDir := filepath.Join(s.Dir(), "half")
	if err := os.RemoveAll(tempDir); err != nil {
		return err
	}
	template, err := s.findTemplate()
	switch {
	case err != nil:
	case s.conf.StandbyOf != nil:
		err = s.copyPrimary(ctx, tempDir)
	case template != "":
		err = s.copyTemplate(ctx, template, tempDir)
	default:
		err = s.initCluster(ctx, tempDir)
	}
	if err != nil {
		return err
	}
	return os.Rename(tempDir, s.DataDir())
}

// loadPassword reads or generates the superuser's password for TCP connections. A standby uses its
// primary's password, because roles are replicated.
func (s *Server) loadPassword() error {
	file := filepath.Join(s.Dir(), "password")
	kept, err := os.ReadFile(file)
	switch {
	case err == nil:
		s.password = strings.TrimSpace(string(kept))
		return nil
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case s.conf.StandbyOf != nil:
		s.password = s.conf.StandbyOf.password
	default:
		s.password = rand.Text()
	}
	return s.host.Write(file, []byte(s.password+"\n"))
}

// initCluster runs initdb without fsync (-N), because a cluster is recreated if a power failure
// interrupts its creation. The server itself uses fsync.
func (s *Server) initCluster(ctx context.Context, dir string) error {
	_, err := s.host.Tool(ctx, s.inst.programPath("initdb"), "-D", dir, "-N", "-U", superuser,
		"--auth-local=trust", "--auth-host=scram-sha-256",
		"--pwfile="+filepath.Join(s.Dir(), "password"), "--encoding=UTF8", "--no-locale")
	if err != nil {
		return err
	}
	return includeConfFile(dir)
}

// copyPrimary creates a standby with pg_basebackup, over the primary's socket.
func (s *Server) copyPrimary(ctx context.Context, dir string) error {
	_, err := s.host.Tool(ctx, s.inst.programPath("pg_basebackup"), "-D", dir, "-R", "-X",
		"stream", "-c", "fast", "-N", "-d", s.conf.StandbyOf.DSN("postgres"))
	if err != nil {
		return err
	}
	return s.host.Write(filepath.Join(dir, confFile), nil)
}

func includeConfFile(dir string) error {
	name := filepath.Join(dir, "postgresql.conf")
	f, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "\ninclude '%s'\n", confFile)
	return errors.Join(err, f.Close())
}

// writeConf writes confFile.
func (s *Server) writeConf() error {
	all := map[string]string{
		"cluster_name":              s.conf.Name,
		"fsync":                     "on",
		"max_prepared_transactions": "200",
	}
	maps.Copy(all, s.conf.Settings)
	all["listen_addresses"] = "127.0.0.1"
	all["port"] = strconv.Itoa(s.port)
	all["unix_socket_directories"] = s.host.SocketDir()
	text, err := confText(all)
	if err != nil {
		return err
	}
	return s.host.Write(filepath.Join(s.DataDir(), confFile), text)
}

// previousPort returns the port from the cluster's last run, or 0.
func (s *Server) previousPort() int {
	text, err := os.ReadFile(filepath.Join(s.DataDir(), confFile))
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut("\n"+string(text), "\nport = '")
	value, _, _ := strings.Cut(rest, "'")
	port, err := strconv.Atoi(value)
	if err != nil {
		return 0
	}
	return port
}

// confText renders settings in the syntax of postgresql.conf.
func confText(settings map[string]string) ([]byte, error) {
	var b bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		value := settings[name]
		bad := strings.TrimLeft(name, "abcdefghijklmnopqrstuvwxyz_.0123456789")
		if name == "" || bad != "" || strings.ContainsAny(value, "\n\r\x00") {
			return nil, fmt.Errorf("pghost: setting %q = %q cannot be written", name, value)
		}
		quoted := strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(value)
		fmt.Fprintf(&b, "%s = '%s'\n", name, quoted)
	}
	return b.Bytes(), nil
}

// Promote makes a standby a primary, on a new timeline, and returns when it accepts writes.
func (s *Server) Promote(ctx context.Context) error {
	conn, err := pgx.Connect(ctx, s.DSN("postgres"))
	if err != nil {
		return fmt.Errorf("pghost: connect to %s: %w", s.conf.Name, err)
	}
	defer conn.Close(context.WithoutCancel(ctx))
	var promoted bool
	err = conn.QueryRow(ctx, "SELECT pg_promote(true, 60)").Scan(&promoted)
	if err == nil && !promoted {
		err = errors.New("timed out")
	}
	if err != nil {
		return fmt.Errorf("pghost: promote %s: %w", s.conf.Name, err)
	}
	return nil
}

// readSystemID reads the system identifier in the data directory, without a server.
func (s *Server) readSystemID(ctx context.Context) (uint64, error) {
	out, err := s.host.Tool(ctx, s.inst.programPath("pg_controldata"), "-D", s.DataDir())
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(out) {
		if value, ok := strings.CutPrefix(line, "Database system identifier:"); ok {
			return strconv.ParseUint(strings.TrimSpace(value), 10, 64)
		}
	}
	return 0, fmt.Errorf("pg_controldata of %s names no system identifier", s.DataDir())
}
