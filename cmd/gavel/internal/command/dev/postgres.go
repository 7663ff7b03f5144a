package dev

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/initialize"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const database = "bank"

// sampleSQL creates the application's role and table, unless the data was kept.
const sampleSQL = `
DO $$ BEGIN
	IF EXISTS (SELECT FROM pg_roles WHERE rolname = 'app') THEN RETURN; END IF;
	CREATE ROLE app LOGIN PASSWORD '%[1]s';
	GRANT CREATE ON SCHEMA public TO app;
	SET LOCAL ROLE app;
	CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0));
	INSERT INTO acct VALUES ('%[2]s', %[3]d);
END $$`

// setUpServers runs `gavel init` on both banks. That also upgrades the data of an earlier release.
func (s *base) setUpServers(ctx context.Context) error {
	// The servers' sockets need no password.
	config := initialize.DevelopmentConfig{Resources: map[string]string{},
		Applications: []string{"app"}, Role: "gavel"}
	for _, b := range s.servers {
		config.Resources[b.name] = b.DSN(database)
	}
	banks, err := initialize.NewDevelopment(s.io, config)
	if err != nil {
		return err
	}
	defer banks.Close()
	if err := banks.Survey(ctx); err != nil {
		return err
	}
	err = banks.Apply(ctx, s.dir())
	if refusal, ok := errors.AsType[*exit.Error](err); ok && refusal.Code == exit.Refused {
		// Only kept data can have an obstacle, such as a publication. That data has its roles.
		fmt.Fprintf(s.io.Err, "warning: gavel's tables were not added:\n%s\n", refusal.Do)
	} else if err != nil {
		return err
	}
	for i, b := range s.servers {
		b.coordinatorURL = banks.Databases[i].URL
	}
	return nil
}

// postgresBank is a bank in a private PostgreSQL server.
type postgresBank struct {
	*pghost.Server
	inst                  pghost.Installation
	name, owner, password string
	coordinatorURL        string
	// pool is an application's.
	pool *pgxpool.Pool
}

func (b *postgresBank) Name() string { return b.name }

func (b *postgresBank) Describe() string {
	version, _, _ := strings.Cut(b.inst.Version, " ")
	return fmt.Sprintf("PostgreSQL %s, port %d", version, b.Port())
}

// open starts the server with the sample data. Without a dir, the server makes a temporary one.
func (b *postgresBank) open(ctx context.Context, dir string) (err error) {
	if dir != "" {
		dir = filepath.Join(dir, b.name)
	}
	if b.Server, err = b.inst.Start(ctx, pghost.Config{Name: b.name, Dir: dir}); err != nil {
		return err
	}
	b.password = deriveAppPassword(b.TCPDSN(database))
	if err := b.ensureDatabase(ctx); err != nil {
		return err
	}
	err = b.Exec(ctx, database, fmt.Sprintf(sampleSQL, b.password, b.owner, openingBalance))
	if err != nil {
		return err
	}
	b.pool, err = pgxpool.New(ctx, b.AppURL())
	return err
}

const duplicateDatabase = "42P04"

// ensureDatabase makes the database, unless the data was kept.
func (b *postgresBank) ensureDatabase(ctx context.Context) error {
	err := b.CreateDatabase(ctx, database)
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == duplicateDatabase {
		return nil
	}
	return err
}

// deriveAppPassword makes the application's password from the superuser's, which the server keeps
// with its data: so an address that was written down stays right. It leaves room for the address in
// a line of a terminal, and 60 bits to guess.
func deriveAppPassword(superuser string) string {
	u, err := url.Parse(superuser)
	if err != nil {
		panic("dev: the address of a private server cannot be parsed: " + err.Error())
	}
	secret, _ := u.User.Password()
	sum := sha256.Sum256([]byte("app " + secret))
	return base32.StdEncoding.EncodeToString(sum[:])[:12]
}

// restart starts a server again that was killed. The connections to it are dead.
func (b *postgresBank) restart(ctx context.Context) error {
	err := b.Restart(ctx)
	b.pool.Reset()
	return err
}

// AppURL is the address for applications on this machine.
func (b *postgresBank) AppURL() string {
	u := url.URL{Scheme: "postgres", User: url.UserPassword("app", b.password),
		Host: "127.0.0.1:" + strconv.Itoa(b.Port()), Path: "/" + database}
	return u.String()
}

func (b *postgresBank) registerWith(coordinator *child.Process) {
	coordinator.AddResource("--resource", b.name, b.coordinatorURL)
	coordinator.AddResource("--execute", b.name, b.AppURL())
}

func (b *postgresBank) addToBalance(ctx context.Context, change int) error {
	return pgxtx.New(b.name, b.pool).QueueExactly(ctx, 1,
		`UPDATE acct SET bal = bal + $1 WHERE id = $2`, change, b.owner)
}

// balance is what the account holds, for everybody to see.
func (b *postgresBank) balance(ctx context.Context) (n int, err error) {
	err = b.pool.QueryRow(ctx, `SELECT bal FROM acct WHERE id = $1`, b.owner).Scan(&n)
	return n, err
}

func (b *postgresBank) stop(ctx context.Context) error {
	if b.pool != nil {
		b.pool.Close()
	}
	if b.Server == nil {
		return nil
	}
	return b.Stop(ctx)
}
