package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/cmd/gavel/console"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// stageReplicas replaces the coordinator with two replicas of an application that has lost a grant.
// The site's addresses lead to the replica that does not own the log. Only that replica has work.
func stageReplicas(ctx context.Context, s *site) error {
	err := errors.Join(s.stop(ctx), s.banks[1].Exec(ctx, "postgres", "CREATE DATABASE log"),
		s.banks[0].Exec(ctx, "postgres", "REVOKE UPDATE ON acct FROM app"))
	if err != nil {
		return err
	}
	log, err := pglog.Dial(pglog.Config{DSN: s.banks[1].DSN("log")})
	if err != nil {
		return err
	}
	defer log.Close()
	if _, err := log.Init(ctx, false); err != nil {
		return err
	}
	s.second = &child.Process{Binary: s.coordinator.Binary, Env: s.coordinator.Env,
		Args:    []string{"replica", "--log", s.banks[1].DSN("log")},
		Journal: filepath.Join(s.dir(), "owner.log")}
	if err := s.second.Start(ctx); err != nil {
		return err
	}
	s.coordinator.Args = append(s.second.Args, "--work", s.address(0, "app"))
	return s.start(ctx)
}

// runAsReplica does not return if stageReplicas has started this process.
func runAsReplica() {
	if len(os.Args) < 3 || os.Args[1] != "replica" {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := serveReplica(ctx, os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serveReplica(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("replica", flag.ContinueOnError)
	log, work := fs.String("log", "", ""), fs.String("work", "", "")
	grpc, http := fs.String("grpc", "", ""), fs.String("http", "", "")
	if err := fs.Parse(args); err != nil {
		return err
	}
	cfg := replica.Config{Log: pglog.Config{DSN: *log}, Listen: "127.0.0.1:0", NoWitness: true,
		Console: console.Config{GRPC: *grpc, HTTP: *http}}
	for bank, name := range []string{"bank_a", "bank_b"} {
		db, err := postgres.New(postgres.Config{Name: name, DSN: "env:" + urlVariable(bank)})
		if err != nil {
			return err
		}
		defer db.Close()
		cfg.Coordinator.Resources = append(cfg.Coordinator.Resources,
			coordinator.Resource{Name: name, Kind: "postgres", Manager: db})
	}
	r, err := replica.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer r.Close()
	fmt.Println("HTTP", *http)
	if *work != "" {
		err = updateUntilCommitted(ctx, client.New(r), *work)
	}
	if err == nil {
		<-ctx.Done()
	}
	return err
}

// updateUntilCommitted fails at its first database, so only its reports reach the coordinator.
func updateUntilCommitted(ctx context.Context, c *client.Client, address string) error {
	pool, err := pgxpool.New(ctx, address)
	if err != nil {
		return err
	}
	defer pool.Close()
	update := func(ctx context.Context) error {
		_, err := pgxtx.New("bank_a", pool).Exec(ctx, "UPDATE acct SET bal = bal")
		return err
	}
	for c.InTx(ctx, update) != nil && pause.For(ctx, 50*time.Millisecond) {
		continue
	}
	return nil
}
