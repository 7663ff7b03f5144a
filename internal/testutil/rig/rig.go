package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Rig is a running installation.
type Rig struct {
	// Gavel is the binary, and Dir has the installation's files.
	Gavel, Dir string
	// SettingsFile is the file that gavel init wrote. Its URLs bypass proxies and sidecars.
	SettingsFile string
	// InitOutput is the text that gavel init printed.
	InitOutput string
	Databases  []*Database

	// Log is the value for --data. gavel init has used its first epoch for a trial commit.
	Log string
	// LogDatabase is set for LogInPostgres.
	LogDatabase *Database
	// Etcd and the log's name in it are set for LogInEtcd.
	Etcd    *etcdhost.Cluster
	LogName string

	Coordinators []*Process
	// Conn is connected to the coordinators of Config.Coordinators. It is nil if there are none.
	Conn *remote.Client
	// Ledger has the transfers since the last [Rig.Audit].
	Ledger Ledger

	config  Config
	servers *serverPool
	cleanups
	// templateSettings is set if the databases are copies of templates.
	templateSettings []byte

	mu        sync.Mutex
	processes []*Process
	loads     []*Load
	// parts has each server under each of its addresses.
	parts map[string]Part
	links []*Link
}

// Start sets up an installation. If it has coordinators, Start returns when they accept
// transactions at all databases.
func Start(ctx context.Context, config Config) (*Rig, error) {
	r := &Rig{Gavel: config.Gavel, Dir: config.Dir, config: config, servers: sharedServers,
		parts: map[string]Part{}}
	if r.servers == nil {
		r.servers = newServerPool()
		r.OnClose(r.servers.close)
	}
	for _, step := range []func(context.Context) error{r.prepareFiles, r.createDatabases,
		r.runInit, r.initMarkers, r.startSidecars, r.startCoordinators} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("%w\n%s", err, r.FormatOutput()), r.Close(ctx))
		}
	}
	return r, nil
}

func (r *Rig) prepareFiles(context.Context) (err error) {
	if r.Gavel == "" {
		if r.Gavel, err = r.servers.gavel(); err != nil {
			return err
		}
	}
	if r.Dir == "" {
		if r.Dir, err = r.createTempDir(); err != nil {
			return err
		}
	}
	r.config.OutputDir = cmp.Or(r.config.OutputDir, r.Dir)
	return errors.Join(os.MkdirAll(r.Dir, 0o700), os.MkdirAll(r.config.OutputDir, 0o755),
		os.WriteFile(r.passwordFile(), []byte(Password), 0o600))
}

// Close kills the processes and stops the private servers. It may be called again.
func (r *Rig) Close(ctx context.Context) error { return r.close(ctx) }

// Database returns the database of a resource, or nil.
func (r *Rig) Database(name string) *Database {
	if i := slices.Index(r.Names(), name); i >= 0 {
		return r.Databases[i]
	}
	return nil
}

// Names returns the names of the resources.
func (r *Rig) Names() (names []string) {
	for _, d := range r.Databases {
		names = append(names, d.Name)
	}
	return names
}

// cleanups is a stack of functions. It is safe for concurrent use.
type cleanups struct {
	mu    sync.Mutex
	stack []func(context.Context) error
}

// OnClose adds a function that runs at the close, before those that were added earlier.
func (c *cleanups) OnClose(f func(context.Context) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stack = append(c.stack, f)
}

func (c *cleanups) addCloser(f func() error) {
	c.OnClose(func(context.Context) error { return f() })
}

func (c *cleanups) close(ctx context.Context) (err error) {
	c.mu.Lock()
	stack := c.stack
	c.stack = nil
	c.mu.Unlock()
	for _, f := range slices.Backward(stack) {
		err = errors.Join(err, f(context.WithoutCancel(ctx)))
	}
	return err
}

func (c *cleanups) createTempDir() (string, error) {
	dir, err := os.MkdirTemp("", "gavel-rig-")
	c.addCloser(func() error { return os.RemoveAll(dir) })
	return dir, err
}

// reservePort returns a port that no other process gets, even while its server is down.
func (c *cleanups) reservePort() (int, error) {
	port, release, err := testmain.ReservePort()
	if err == nil {
		c.addCloser(release)
	}
	return port, err
}

func formatAddr(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// retry calls try until it succeeds. After testmain.Timeout it returns the last error.
func retry(ctx context.Context, what string, try func(context.Context) error) (err error) {
	testmain.Poll(testmain.Timeout, func() bool {
		attempt, cancel := context.WithTimeout(ctx, testmain.Timeout)
		defer cancel()
		err = try(attempt)
		return err == nil || ctx.Err() != nil
	})
	if err != nil {
		return fmt.Errorf("wait for %s: %w", what, errors.Join(err, ctx.Err()))
	}
	return nil
}
