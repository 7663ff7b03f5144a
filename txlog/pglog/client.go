package pglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// DefaultName is the default of [Config.Name].
const DefaultName = "default"

const (
	maxNameLen = 63
	// connectTimeout bounds the attempt at one host, unless the DSN has connect_timeout.
	connectTimeout = 3 * time.Second
)

// Config describes how to reach one log. It contains secrets, and prints without them.
type Config struct {
	// DSN is a connection string or URL in pgx's format. It must point to the primary without a
	// pooler, and may name several hosts. All processes of a log use the same role, which no
	// application should use. It may also be an address that gavel init writes: env:NAME,
	// file:PATH, or a URL with gavel_password_file and gavel_log. DSN has no default.
	DSN string
	// Credentials is called before each new connection. Defaults to the credentials in the DSN,
	// whose files are read again each time.
	Credentials login.Source
	// Name distinguishes several logs in one database: 1 to 63 bytes of [A-Za-z0-9_-]. To read the
	// data that a move or an adoption has set aside, use NAME/moved-… or NAME/adopted-…. Defaults
	// to [DefaultName].
	Name string
	// AskWitnesses is called with the end of the log after a failover that is declared lossless. It
	// returns nil if every witness has responded and none has seen more of the log. If a witness
	// has seen more, the error wraps participant.ErrFenced or ErrRegression. Other errors are
	// retried. Defaults to nil: the log then stays stopped until another process has asked the
	// witnesses.
	AskWitnesses func(ctx context.Context, end txn.Fence) error
	// Logger receives a line when the server becomes unavailable and when it recovers. Defaults to
	// slog.Default.
	Logger *slog.Logger
}

// String returns the configuration without secrets.
func (c Config) String() string {
	parsed, err := pglogin.ParseDSN(c.DSN)
	if err != nil {
		return fmt.Sprintf("log %s (unreadable DSN)", cmp.Or(c.Name, DefaultName))
	}
	pg := parsed.ConnConfig
	return fmt.Sprintf("log %s (%s@%s:%d/%s)", cmp.Or(c.Name, DefaultName), pg.User, pg.Host,
		pg.Port, pg.Database)
}

// GoString keeps the secrets out of %#v too.
func (c Config) GoString() string { return c.String() }

// LogValue keeps the secrets out of structured logs.
func (c Config) LogValue() slog.Value { return slog.StringValue(c.String()) }

// Client accesses one log, with at most four connections, and three more for idempotency keys. It
// reconnects automatically, and may be used concurrently.
type Client struct {
	cfg Config
	// prefix is the name as it was given. cfg.Name is its first part, which names the log's row in
	// gavel.log_head.
	prefix    string
	connector *connector
	// durable has the sessions whose commits wait for the standby. hints has one session for leases
	// and other calls whose commits may be lost.
	durable, hints *pool
	// keyWrites and keyReads serve the tables of idempotency keys, which must not delay appends.
	keyWrites, keyReads *pool
	// ctx is cancelled by Close, which aborts every call.
	ctx       context.Context
	stop      context.CancelFunc
	watchdog  sync.WaitGroup
	closeOnce sync.Once
	outage    outageLog
}

// Dial returns a client, and does not connect yet. Close it after the coordinators that use it.
func Dial(cfg Config) (*Client, error) {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-"
	db, err := dsn.ResolveConfig(&cfg.DSN, &cfg.Credentials,
		dsn.Source{Getenv: os.Getenv}.LogParser())
	if err != nil {
		return nil, fmt.Errorf("pglog: %w", err)
	}
	cfg.Name = cmp.Or(cfg.Name, db.LogName, DefaultName)
	if db.LogName != "" && db.LogName != cfg.Name {
		return nil, errors.New("pglog: Name and gavel_log in the DSN must name the same log")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	prefix, parts := cfg.Name, strings.SplitN(cfg.Name, "/", 2)
	for _, part := range parts {
		if part == "" || len(part) > maxNameLen || strings.Trim(part, letters) != "" {
			return nil, fmt.Errorf("pglog: Name must be 1 to %d bytes of [A-Za-z0-9_-] (got %.80q)",
				maxNameLen, cfg.Name)
		}
	}
	cfg.Name = parts[0]
	k, err := newConnector(cfg)
	if err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, prefix: prefix, connector: k, outage: outageLog{logger: cfg.Logger}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	// The second session writes a snapshot, or reads, while the first one appends.
	c.durable, c.hints = newPool(c, 2, true), newPool(c, 1, false)
	c.keyWrites, c.keyReads = newPool(c, 1, true), newPool(c, 2, false)
	c.watchdog.Go(c.runWatchdog)
	return c, nil
}

// Store returns the location of the log, and does not call the server.
func (c *Client) Store() etcdlog.Store {
	return etcdlog.Store{KV: kv{c: c}, Prefix: c.prefix}
}

// Close closes the connections. Calls in progress may still take effect.
func (c *Client) Close() error {
	c.closeOnce.Do(func() {
		c.stop()
		c.watchdog.Wait()
		for _, p := range c.allPools() {
			p.close()
		}
	})
	return nil
}

func (c *Client) allPools() []*pool { return []*pool{c.durable, c.hints, c.keyWrites, c.keyReads} }

// Tenure is the value of [coordinator.Config.Tenure] for a log in PostgreSQL.
type Tenure struct {
	// Store is the location of the log. Use the result of [etcdlog.Store.Await]: any other store
	// takes the log even from a running owner.
	Store etcdlog.Store
}

// Open implements [coordinator.Tenure]. It returns the errors of [etcdlog.Store.Open]; after a
// [*txlog.LockedError] or [txlog.ErrMoved], await the log again.
func (t Tenure) Open(ctx context.Context, e txlog.Events) (coordinator.Log, error) {
	log, err := t.Store.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	return log, nil
}
