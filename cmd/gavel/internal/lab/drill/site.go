package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sys/unix"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn/pgurl"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// openingBalance is what each of the two accounts begins with.
	openingBalance = 1000
	// preparedSlots is the number of transactions that each server can hold prepared.
	preparedSlots = 20
	// waitTimeout bounds what an incident waits for.
	waitTimeout = 10 * time.Second
)

// setupSQL is that of docs/reference/manual-setup.md, with an account.
const setupSQL = `
	CREATE ROLE gavel_owner NOLOGIN;
	CREATE ROLE app LOGIN;
	CREATE ROLE gavel LOGIN;
	GRANT gavel_owner TO app, gavel;
	CREATE TABLE acct (id int PRIMARY KEY, bal int NOT NULL);
	INSERT INTO acct VALUES (1, %d);
	GRANT ALL ON acct TO app`

// site is a small installation, with everything that an incident can break.
type site struct {
	banks [2]*pghost.Server
	// standby is one of bank_b, or nil.
	standby     *pghost.Server
	pools       [2]*pgxpool.Pool
	coordinator *child.Process
	conn        *remote.Client
	receiver    *receiver
	// second is a coordinator with another log, or nil.
	second *child.Process
	// disk is a separate file system for the log, which can become full.
	disk string
	// cancelClient ends a client that hangs.
	cancelClient context.CancelFunc
	clients      sync.WaitGroup
	// failures counts the failed transfers of clients.
	failures atomic.Int64
	// tls is how clients reach the coordinator.
	tls transport.TLS
}

// openSite starts all of it, or leaves nothing. The binary is one that can be a coordinator.
func openSite(ctx context.Context, binary string) (_ *site, err error) {
	s := &site{cancelClient: func() {}, receiver: startReceiver()}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close(context.WithoutCancel(ctx)))
		}
	}()
	inst, err := pghost.Find()
	if err != nil {
		return nil, err
	}
	settings := map[string]string{"max_prepared_transactions": fmt.Sprint(preparedSlots),
		"max_connections": "30"}
	banks, err := inst.StartAll(ctx, pghost.Config{Name: "bank_a", Settings: settings},
		pghost.Config{Name: "bank_b", Settings: settings})
	if err != nil {
		return nil, err
	}
	s.banks = [2]*pghost.Server(banks)
	for _, b := range s.banks {
		statements := append([]string{fmt.Sprintf(setupSQL, openingBalance)},
			pgbranch.OutboxSchema("gavel", "app")...)
		if err := b.Exec(ctx, "postgres", strings.Join(statements, ";\n")); err != nil {
			return nil, err
		}
	}
	if err := s.mountLogDisk(); err != nil {
		return nil, err
	}
	s.coordinator = &child.Process{Binary: binary, Journal: filepath.Join(s.dir(), "gavel.log"),
		Args: []string{"coordinator", "--data", s.logDir(), "--sweep", "1s",
			"--explain", "--resource", "bank_a=env:COORD_A", "--resource", "bank_b=env:COORD_B",
			"--publish", "paid=" + s.receiver.URL}}
	if err := testdb.InitLog(s.logDir()); err != nil {
		return nil, err
	}
	return s, s.start(ctx)
}

// dir is removed with the databases.
func (s *site) dir() string { return s.banks[0].Dir() }

func (s *site) logDir() string { return filepath.Join(s.disk, "log") }

// mountLogDisk makes the disk of the log.
func (s *site) mountLogDisk() error {
	disk := filepath.Join(s.dir(), "disk")
	if err := os.Mkdir(disk, 0o700); err != nil {
		return err
	}
	if err := mountMemory(disk, "256m"); err != nil {
		return fmt.Errorf("mount a small disk for the log, which only root may do: %w", err)
	}
	s.disk = disk
	return nil
}

// start starts the coordinator, and clients of it and of the databases.
func (s *site) start(ctx context.Context) (err error) {
	s.coordinator.Env = nil
	for i := range s.banks {
		s.coordinator.Env = append(s.coordinator.Env, s.envVariable(i))
		if s.pools[i], err = pgxpool.New(ctx, s.address(i, "app")); err != nil {
			return err
		}
	}
	if err := s.coordinator.Start(ctx); err != nil {
		return err
	}
	if s.tls.IsZero() {
		err = s.coordinator.Ready(ctx)
	}
	if err != nil {
		return err
	}
	s.conn, err = remote.Dial(s.coordinator.GRPC, remote.WithTLS(s.tls))
	return err
}

// stop is the opposite of start.
func (s *site) stop(ctx context.Context) (err error) {
	s.cancelClient()
	s.clients.Wait()
	if s.conn != nil {
		err = s.conn.Close()
	}
	for _, p := range s.pools {
		if p != nil {
			p.Close()
		}
	}
	if s.coordinator != nil {
		err = errors.Join(err, s.coordinator.Stop(ctx))
	}
	return err
}

// stopSecond ends the coordinator with another log.
func (s *site) stopSecond() {
	if s.second != nil {
		s.second.Kill()
	}
}

// restart starts all servers again, except a second coordinator. A primary whose standby has taken
// over stays as it is.
func (s *site) restart(ctx context.Context) error {
	s.receiver.isDown.Store(false)
	s.stopSecond()
	errs := []error{s.banks[0].Restart(ctx)}
	if s.standby == nil {
		errs = append(errs, s.banks[1].Restart(ctx))
	}
	s.coordinator.Kill()
	return errors.Join(append(errs, s.coordinator.Start(ctx))...)
}

// address is that of a database for one of its roles. With a standby it is that of whichever of the
// two is a primary.
func (s *site) address(bank int, role string) string {
	u, err := url.Parse(s.banks[bank].DSN("postgres"))
	if err != nil {
		panic("drill: the address of a private server cannot be parsed: " + err.Error())
	}
	q := u.Query()
	if bank == 1 && s.standby != nil {
		other, err := url.Parse(s.standby.DSN("postgres"))
		if err != nil {
			panic("drill: the address of a private server cannot be parsed: " + err.Error())
		}
		for _, part := range []string{"host", "port"} {
			q.Set(part, q.Get(part)+","+other.Query().Get(part))
		}
		q.Set("target_session_attrs", "read-write")
	}
	u.User, u.RawQuery = url.User(role), pgurl.EncodeQuery(q)
	return u.String()
}

// envVariable gives the address that the coordinator has, for an environment.
func (s *site) envVariable(bank int) string {
	return urlVariable(bank) + "=" + s.address(bank, "gavel") +
		"&gavel_owner_role=gavel_owner"
}

// urlVariable returns the environment variable that holds the coordinator's URL of a bank.
func urlVariable(bank int) string { return []string{"COORD_A", "COORD_B"}[bank] }

// consoleURL is the address of the coordinator for browsers.
func (s *site) consoleURL() string {
	if s.tls.IsZero() {
		return "http://" + s.coordinator.HTTP + "/console/"
	}
	return "https://" + s.coordinator.HTTP + "/console/"
}

// shellExports is what an operator needs in a shell.
func (s *site) shellExports() string {
	text := fmt.Sprintf("  export GAVEL_ADDR=%s\n", s.coordinator.GRPC)
	text += "  gavel status " + ui.ShellJoin(s.httpFlags()...) + "\n"
	for i := range s.banks {
		name, address, _ := strings.Cut(s.envVariable(i), "=")
		text += fmt.Sprintf("  export %s='%s'\n", name, address)
	}
	for _, b := range s.banks {
		text += fmt.Sprintf("  psql '%s'   # administrator of %s\n", b.DSN("postgres"), b.Name())
	}
	return text
}

// transfer moves money from one bank to the other. beforeCommit runs when both branches are
// prepared and nothing is decided; it may be nil.
func (s *site) transfer(ctx context.Context, beforeCommit func(context.Context) error) error {
	ack := txn.AckApplied // the balances are looked at next
	if beforeCommit != nil {
		ack = txn.AckDecided
	}
	c := client.New(hookedClient{s.conn, beforeCommit}, client.Plan(txn.PlanClassic))
	return c.InTx(ctx, func(ctx context.Context) error {
		for i, change := range []int{-30, 30} {
			_, err := pgxtx.New(s.banks[i].Name(), s.pools[i]).Exec(ctx,
				"UPDATE acct SET bal = bal + $1", change)
			if err != nil {
				return err
			}
		}
		return nil
	}, client.Ack(ack), client.Timeout(time.Hour))
}

// hookedClient is a connection to the coordinator on which something happens before the votes are
// sent.
type hookedClient struct {
	*remote.Client
	beforeCommit func(context.Context) error
}

func (h hookedClient) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if h.beforeCommit != nil {
		if err := h.beforeCommit(ctx); err != nil {
			return txn.Result{}, err
		}
	}
	return h.Client.Commit(ctx, r)
}

// checkHealth returns an error unless nothing needs an operator, a transfer works, and no money is
// lost.
func (s *site) checkHealth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	open, err := s.conn.List(ctx, txn.ListRequest{})
	if err != nil {
		return err
	}
	notices, err := s.conn.Notices(ctx)
	if err != nil {
		return err
	}
	if len(open)+len(notices) > 0 {
		return fmt.Errorf("%d transactions are open; %q", len(open), notices)
	}
	if err := s.transfer(ctx, nil); err != nil {
		return err
	}
	sum := 0
	for i := range s.banks {
		var bal int
		if err := s.pools[i].QueryRow(ctx, "SELECT bal FROM acct").Scan(&bal); err != nil {
			return err
		}
		sum += bal
	}
	if sum != 2*openingBalance {
		return fmt.Errorf("the balances add up to %d, not %d", sum, 2*openingBalance)
	}
	var said strings.Builder
	io := ui.IO{Out: &said, Err: &said, Getenv: os.Getenv, Now: time.Now}
	if cli.Run(ctx, io, append([]string{"status"}, s.httpFlags()...)) != exit.OK {
		return errors.New(said.String())
	}
	return nil
}

// httpFlags lead a command to the coordinator's addresses.
func (s *site) httpFlags() []string {
	flags := []string{"--coordinator", s.coordinator.GRPC, "--http", s.coordinator.HTTP}
	if s.tls.IsZero() {
		return flags
	}
	return append(flags, "--tls-ca", s.tls.CA)
}

func (s *site) close(ctx context.Context) error {
	s.stopSecond()
	err := s.stop(ctx)
	s.receiver.Close()
	if s.disk != "" {
		err = errors.Join(err, unix.Unmount(s.disk, 0))
	}
	return errors.Join(err, pghost.StopAll(ctx, append(s.banks[:], s.standby)...))
}
