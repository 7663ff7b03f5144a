package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// incident is something that goes wrong in operation.
type incident struct {
	// name is for the command line, alert is the rule of deploy/prometheus that fires, and summary
	// is what it says.
	name, alert, summary string
	// stage breaks a healthy site. What it leaves behind stays until somebody repairs it.
	stage func(context.Context, *site) error
}

func incidents() []incident {
	return []incident{
		{"failing", "GavelTransactionsFailing", "no transfer commits", stageFailingTransfers},
		{"revoke-first", "GavelTransactionsFailing", "transfers fail at their first database",
			stageRevoke(0)},
		{"revoke-second", "GavelTransactionsFailing", "transfers fail at their second database",
			stageRevoke(1)},
		{"outage", "GavelResourceDown", "bank_b has stopped under load", stageOutage},
		{"stalled-topic", "GavelMessagesWaiting", "messages wait for their broker",
			stageStalledTopic},
		{"dead-message", "GavelMessagesDead", "a broker has refused a message", stageDeadMessage},
		{"dead-coordinator", "GavelNoOwner", "no coordinator decides transactions",
			stageDeadCoordinator},
		{"second-log", "GavelOtherLog", "another log works at the databases", stageSecondLog},
		{"database-gone", "GavelResourceDown", "bank_b does not answer", stageDatabaseGone},
		{"slots-full", "GavelPreparedSlots", "bank_b can hold no more prepared transactions",
			stageSlotsFull},
		{"by-hand", "GavelHeuristicOutcome", "databases disagree about a transaction",
			stageManualRollback},
		{"missing-grant", "GavelResourceDown", "a branch at bank_b cannot be finished",
			stageMissingGrant},
		{"stuck-client", "GavelInDoubtOld", "a branch at bank_b has been prepared for long",
			stageStuckClient},
		{"lost-branch", "GavelManualAction", "the end of a transaction cannot be proven",
			stageLostBranch},
		{"old-primary", "GavelResourceDown", "bank_b is not available", stageOldPrimary},
		{"disk-full", "GavelDiskFull", "the log's disk has no room for new transactions",
			stageDiskFull},
		{"lost-log", "GavelNoOwner", "no coordinator decides transactions", stageLostLog},
		{"certificate", "GavelCertificateExpires", "the coordinator's certificate has expired",
			stageExpiredCert},
		{"lossy-failover", "GavelCommitsLost", "a failover of bank_b has lost commits",
			stageLossyFailover},
		{"replicas", "GavelTransactionsFailing", "an application without a server cannot commit",
			stageReplicas},
	}
}

func findIncident(name string) (incident, bool) {
	all := incidents()
	i := slices.IndexFunc(all, func(i incident) bool { return i.name == name })
	if i < 0 {
		return incident{}, false
	}
	return all[i], true
}

// stageDatabaseGone kills a database between the votes and the decision.
func stageDatabaseGone(ctx context.Context, s *site) error {
	return s.transfer(ctx, func(context.Context) error {
		s.banks[1].Kill()
		return nil
	})
}

// stageDeadCoordinator kills the coordinator.
func stageDeadCoordinator(_ context.Context, s *site) error {
	s.coordinator.Kill()
	return nil
}

// stageSecondLog has another application start a coordinator with a separate log.
func stageSecondLog(ctx context.Context, s *site) error {
	log := filepath.Join(s.dir(), "second-log")
	if err := testdb.InitLog(log); err != nil {
		return err
	}
	s.second = child.Coordinator(s.coordinator.Binary, s.dir(), "second", "--data", log,
		"--resource", "bank_a=env:COORD_A", "--resource", "bank_b=env:COORD_B")
	s.second.Env = s.coordinator.Env
	return s.second.Launch(ctx)
}

// stageSlotsFull has another program prepare transactions and forget them.
func stageSlotsFull(ctx context.Context, s *site) error {
	for n := range preparedSlots {
		err := s.banks[1].Exec(ctx, "postgres", fmt.Sprintf("BEGIN; SET LOCAL ROLE app; "+
			"SELECT pg_current_xact_id(); PREPARE TRANSACTION 'report_%d'", n))
		if err != nil {
			return err
		}
	}
	return nil
}

// stageManualRollback has an operator roll back a prepared transaction that looks old.
func stageManualRollback(ctx context.Context, s *site) error {
	err := s.transfer(ctx, func(ctx context.Context) error {
		var name string
		err := s.pools[1].QueryRow(ctx, "SELECT gid FROM pg_prepared_xacts WHERE gid ^@ $1",
			txn.NamePrefix).Scan(&name)
		if err != nil {
			return err
		}
		return s.banks[1].Exec(ctx, "postgres", fmt.Sprintf("ROLLBACK PREPARED '%s'", name))
	})
	if _, ok := errors.AsType[*client.HeuristicError](err); ok {
		return nil // The coordinator has noticed the rollback before the client got its response.
	}
	return err
}

// stageMissingGrant takes a right away that the coordinator needs for the branch that is prepared.
func stageMissingGrant(ctx context.Context, s *site) error {
	err := s.transfer(ctx, func(ctx context.Context) error {
		if err := s.banks[1].Exec(ctx, "postgres", "REVOKE gavel_owner FROM gavel"); err != nil {
			return err
		}
		// A session that has already taken the role would keep it, and finish the branch.
		return s.banks[1].Exec(ctx, "postgres", `SELECT pg_terminate_backend(pid, 60000)
			FROM pg_stat_activity WHERE usename = 'gavel'`)
	})
	if err != nil {
		return err
	}
	// The verdict names only the branch until the coordinator checks the resource again.
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	isUnusable := func(r txn.ResourceInfo) bool { return r.Name == "bank_b" && r.Problem != "" }
	for pause.For(ctx, 100*time.Millisecond) {
		if all, err := s.conn.Resources(ctx); err != nil || slices.ContainsFunc(all, isUnusable) {
			return err
		}
	}
	return fmt.Errorf("wait until bank_b is unavailable: %w", ctx.Err())
}

// stageStuckClient has a client stand still between its votes and its commit. Its timeout is far
// away.
func stageStuckClient(ctx context.Context, s *site) error {
	prepared, failed := make(chan struct{}), make(chan error, 1)
	ctx, s.cancelClient = context.WithCancel(ctx)
	go func() {
		failed <- s.transfer(ctx, func(ctx context.Context) error {
			close(prepared)
			<-ctx.Done()
			return ctx.Err()
		})
	}()
	select {
	case <-prepared:
		return nil
	case err := <-failed:
		return err
	}
}

// stageLostBranch has a standby of bank_b take over that has not received the last branch.
func stageLostBranch(ctx context.Context, s *site) error {
	if err := s.addLaggingStandby(ctx); err != nil {
		return err
	}
	return s.transfer(ctx, s.failOver)
}

// stageLossyFailover has a standby of bank_b take over that lacks a transfer which had ended.
func stageLossyFailover(ctx context.Context, s *site) error {
	if err := s.addLaggingStandby(ctx); err != nil {
		return err
	}
	if err := s.transfer(ctx, nil); err != nil {
		return err
	}
	return s.failOver(ctx)
}

// addLaggingStandby gives bank_b a standby that receives nothing from now on.
func (s *site) addLaggingStandby(ctx context.Context) error {
	if err := s.addStandby(ctx); err != nil {
		return err
	}
	err := s.standby.Exec(ctx, "postgres", "ALTER SYSTEM SET primary_conninfo = ''")
	if err == nil {
		err = s.standby.Exec(ctx, "postgres", "SELECT pg_reload_conf()")
	}
	if err == nil {
		err = awaitQueryTrue(ctx, s.standby, "SELECT count(*) = 0 FROM pg_stat_wal_receiver")
	}
	return err
}

// stageOldPrimary has a primary come back whose standby has taken over. It accepts writes too, and
// addresses name it first.
func stageOldPrimary(ctx context.Context, s *site) error {
	if s.standby == nil {
		if err := s.addStandby(ctx); err != nil {
			return err
		}
		if err := s.failOver(ctx); err != nil {
			return err
		}
	}
	// The coordinator notes the new primary in its log at the next listing.
	if err := s.awaitFailoverLogged(ctx); err != nil {
		return err
	}
	if err := s.banks[1].Restart(ctx); err != nil {
		return err
	}
	return errors.Join(s.stop(ctx), s.start(ctx))
}

// stageDiskFull has a core dump take the space that the log needs after a restart.
func stageDiskFull(ctx context.Context, s *site) error {
	if err := s.stop(ctx); err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(s.disk, "core.4711"))
	if err != nil {
		return err
	}
	for err == nil {
		_, err = f.Write(make([]byte, 1<<20))
	}
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	if err := errors.Join(f.Close(), s.start(ctx)); err != nil {
		return err
	}
	// The log needs no more space before it has filled what it has. A transaction without a branch
	// takes some if it has a key.
	for n := 0; ; n++ {
		err := client.New(s.conn).InTx(ctx, func(context.Context) error { return nil },
			client.IdempotencyKey(strconv.Itoa(n), nil))
		if txn.ReasonOf(err) == txn.ReasonLogFull {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// stageLostLog has the disk of the log break while a transfer is under way.
func stageLostLog(ctx context.Context, s *site) error {
	client, cancel := context.WithCancel(ctx)
	defer cancel()
	err := s.transfer(client, func(context.Context) error {
		s.coordinator.Kill()
		cancel()
		return os.RemoveAll(s.logDir())
	})
	if err == nil {
		return errors.New("a transfer was committed without a coordinator")
	}
	return s.coordinator.Start(ctx)
}

// stageExpiredCert gives the coordinator a certificate that was not renewed in time.
func stageExpiredCert(ctx context.Context, s *site) error {
	if err := s.stop(ctx); err != nil {
		return err
	}
	cert, key := filepath.Join(s.dir(), "cert.pem"), filepath.Join(s.dir(), "key.pem")
	s.tls = transport.TLS{CA: cert}
	s.coordinator.Args = append(s.coordinator.Args, "--tls-cert", cert, "--tls-key", key)
	return errors.Join(writeCertificate(cert, key, time.Now().Add(-time.Minute)), s.start(ctx))
}

// writeCertificate writes a new key, and a certificate for it that clients can also take as their
// authority.
func writeCertificate(cert, key string, end time.Time) error {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: end,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	public, err := x509.CreateCertificate(rand.Reader, c, c, private.Public(), private)
	if err != nil {
		return err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return err
	}
	for _, f := range []struct {
		name, kind string
		body       []byte
	}{{key, "PRIVATE KEY", secret}, {cert, "CERTIFICATE", public}} {
		text := pem.EncodeToMemory(&pem.Block{Type: f.kind, Bytes: f.body})
		if err := os.WriteFile(f.name, text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// awaitFailoverLogged waits until the log says that a standby of bank_b has taken over.
func (s *site) awaitFailoverLogged(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		state, _, err := coordinator.ReadState(vfs.OS(), s.logDir())
		if err != nil {
			return err
		}
		for _, r := range state.Resources() {
			if r.Name == "bank_b" && r.Position.Timeline > 1 {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// addStandby gives bank_b a standby that has all of its data.
func (s *site) addStandby(ctx context.Context) (err error) {
	if err := s.stop(ctx); err != nil {
		return err
	}
	s.standby, err = pghost.Start(ctx,
		pghost.Config{Name: "bank_b_standby", StandbyOf: s.banks[1]})
	if err != nil {
		return err
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	return awaitQueryTrue(ctx, s.banks[1], "SELECT count(*) = 1 FROM pg_stat_replication "+
		"WHERE replay_lsn >= pg_current_wal_insert_lsn()")
}

// failOver is what a cluster's manager does when the primary dies.
func (s *site) failOver(ctx context.Context) error {
	s.banks[1].Kill()
	return s.standby.Promote(ctx)
}

// awaitQueryTrue waits until a query of a database's administrator answers true.
func awaitQueryTrue(ctx context.Context, at *pghost.Server, query string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, at.DSN("postgres"))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	for {
		var yes bool
		if err := conn.QueryRow(ctx, query).Scan(&yes); err != nil {
			return fmt.Errorf("%s: %w", query, err)
		}
		if yes {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
}
