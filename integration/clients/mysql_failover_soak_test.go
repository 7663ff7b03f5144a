//go:build soak

package clients

import (
	"context"
	stdsql "database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// TestFailoversUnderLoad kills the delegate while all four clients transfer. Each client has a
// COMMIT that never arrives. An operator then promotes a replica, and runs gavel's commands.
func TestFailoversUnderLoad(t *testing.T) {
	t.Parallel()
	for _, layout := range markerLayouts[:2] {
		t.Run(layout, func(t *testing.T) {
			w := newMixedWorld(t, layout+"+markers")
			f := &delegateFailover{world: w, bank: w.delegateBank()}
			f.startReplica(t)
			w.runRows(t, []behaviour{markerRow("failover", "", f.transfer)}, isMarkerDriver)
		})
	}
}

type delegateFailover struct {
	*world
	bank    string
	replica *mariahost.Server
	// heldCommits counts the COMMIT statements that never reach the primary.
	heldCommits atomic.Int32
	isKilled    atomic.Bool
}

// listServerSettings returns the settings of a server that can be a delegate.
func listServerSettings(id int, port any) []string {
	return []string{"skip-networking=0", "bind-address=127.0.0.1", fmt.Sprint("port=", port),
		"log-bin=binlog", "sync-binlog=1", "binlog-format=ROW", fmt.Sprint("server-id=", id)}
}

func (f *delegateFailover) startReplica(t *testing.T) {
	primary := f.mysql[f.bank]
	programs, err := testdb.FindMariaDB()
	rig.Must(t, err)
	if primary.MariaDB.MySQL() && !programs.MySQL() {
		programs = mariahost.Installation{Server: testmain.Tool(t, "mysql-8.4") + "/bin/mysqld"}
	}
	f.replica, err = programs.Start(t.Context(),
		mariahost.Config{Name: "replica", Settings: []string{"server-id=8"}})
	rig.Must(t, err)
	t.Cleanup(func() {
		f.replica.Kill()
		rig.Must(t, f.replica.Stop(context.Background()))
	})
	rig.Must(t, primary.Exec(t.Context(), "CREATE USER copier",
		"GRANT REPLICATION SLAVE ON *.* TO copier"))
}

func (f *delegateFailover) primaryPort() string {
	_, port, err := net.SplitHostPort(f.mysql[f.bank].Addr())
	if err != nil {
		f.t.Error(err)
	}
	return port
}

// followPrimary copies the primary's whole binary log, and waits until the replica has applied it.
func (f *delegateFailover) followPrimary(port any) error {
	ctx, primary, fence := f.t.Context(), f.mysql[f.bank].MariaDB, newName()
	follow := "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'copier', " +
		"MASTER_SSL = 0, MASTER_PORT = %v"
	if primary.MySQL() {
		follow = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', " +
			"SOURCE_USER = 'copier', SOURCE_PORT = %v"
	}
	err := errors.Join(primary.Exec(ctx, "CREATE DATABASE "+fence),
		f.replica.Exec(ctx, fmt.Sprintf(follow, port), "START REPLICA"))
	if err == nil {
		testmain.Poll(hang, func() bool {
			err = f.replica.Exec(ctx, "USE "+fence)
			return err == nil
		})
	}
	return err
}

// transfer is the part of one client.
func (f *delegateFailover) transfer(c *trial, bank string) {
	const workers, transfersBeforeKill = 3, 12
	relay := c.useMySQLRelay(bank)
	c.expectDelegation(bank)
	c.party.meet(func() {}) // The load must not slow down the start of another library.
	load := &storm{outcomes: map[string]outcome{}}
	var running sync.WaitGroup
	var commits atomic.Int32
	for range workers {
		account := c.newAccount()
		load.accounts = append(load.accounts, account)
		running.Go(func() {
			for !f.isKilled.Load() && c.failure() == nil {
				if transferWithLedger(c, load, account).Kind == ok {
					commits.Add(1)
				}
			}
		})
	}
	if !testmain.Poll(c.limit, func() bool { return commits.Load() >= transfersBeforeKill }) {
		c.errorf("only %d transfers have committed before the failover", commits.Load())
	}
	c.party.meet(func() {})
	var isHeld atomic.Bool
	killed := make(chan struct{})
	relay.trap.Store(&trap{beforeCommitStatement.texts, false, func() bool {
		f.heldCommits.Add(1)
		isHeld.Store(true)
		<-killed
		return true
	}})
	if !testmain.Poll(c.limit, isHeld.Load) {
		c.errorf("no transfer has reached its COMMIT")
	}
	c.party.meetOnce(func() {
		f.mysql[bank].MariaDB.Kill()
		f.isKilled.Store(true)
	})
	close(killed)
	c.party.meetOnce(func() {
		for _, step := range []func() error{f.promoteReplica, f.acceptReplica, f.resolveHazards} {
			if err := step(); err != nil {
				c.must(err)
				return
			}
		}
	})
	running.Wait()
	auditAfterFailover(c, load)
	c.transferUntil(bank, true, c.expectAtomic)
}

func transferWithLedger(c *trial, load *storm, account string) outcome {
	name := newName()
	entry := "INSERT INTO ledger VALUES ('" + name + "')"
	o := c.attemptOnly(transaction(update(bankA, account, -1), update(bankB, account, 1),
		sql(bankA, entry), sql(bankB, entry)))
	load.mu.Lock()
	defer load.mu.Unlock()
	load.outcomes[name] = o
	return o
}

// auditAfterFailover also requires free rows. A hazard must have no changes.
func auditAfterFailover(c *trial, load *storm) {
	unknown := 0
	for name, o := range load.outcomes {
		switch o.Kind {
		case heuristic:
			o.Kind, unknown = aborted, unknown+1
		case inDoubt: // Like the transfer of a killed caller, it must be at both banks or at none.
			o.Kind, unknown = callerKilled, unknown+1
		}
		load.outcomes[name] = o
	}
	if load.check(c); unknown == 0 {
		c.errorf("the transfer without a COMMIT has a known outcome")
	}
}

// promoteReplica loses nothing: the replica first reads the crashed primary's log, at a port that
// neither clients nor coordinators know. It then takes the primary's address.
func (f *delegateFailover) promoteReplica() error {
	ctx, primary, port := f.t.Context(), f.mysql[f.bank].MariaDB, testmain.ReservedPort(f.t)
	err := primary.Restart(ctx, listServerSettings(7, port)...)
	if err == nil {
		err = f.followPrimary(port)
	}
	if primary.Kill(); err != nil {
		return err
	}
	// The administrator connects over a Unix socket, which does not move with the address.
	admin, err := stdsql.Open("mysql", f.replica.DSN("root", f.bank))
	if err != nil {
		return err
	}
	admin, f.mysql[f.bank].AdminSQL = f.mysql[f.bank].AdminSQL, admin
	admin.SetMaxIdleConns(0) // Close would fail for an idle connection to the killed server.
	// MySQL replicates the rig's empty passwords as expired passwords.
	return errors.Join(admin.Close(), f.replica.Exec(ctx, "STOP REPLICA", "RESET REPLICA ALL",
		"ALTER USER "+rig.CoordinatorRole+" IDENTIFIED BY '', "+rig.AppRole+" IDENTIFIED BY ''"),
		f.replica.Restart(ctx, listServerSettings(8, f.primaryPort())...))
}

// runGavel returns the standard output. Exit code 1 is an answer, and not an error.
func (f *delegateFailover) runGavel(coordinator int, line string) (string, error) {
	out, err := f.Command(f.t.Context(), append(strings.Fields(line), "--config",
		f.Coordinators[coordinator].SettingsFile)...).Output()
	if exit, is := errors.AsType[*exec.ExitError](err); is && exit.ExitCode() == 1 {
		return string(out), nil
	} else if is {
		err = fmt.Errorf("gavel %s: %w\n%s%s", line, err, out, exit.Stderr)
	}
	return string(out), err
}

func (f *delegateFailover) acceptReplica() (err error) {
	(*f.releaseOwner.Load())()
	for _, p := range f.Coordinators {
		p.Kill()
	}
	// The command refuses until the lease of the killed owner has expired.
	testmain.Poll(hang, func() bool {
		_, err = f.runGavel(0, "recover --apply --accept-identity "+f.bank)
		return err == nil
	})
	for _, p := range f.Coordinators {
		err = errors.Join(err, p.Restart(f.t.Context()))
	}
	return err
}

// resolveHazards confirms one dry run, after which no transaction may be left.
func (f *delegateFailover) resolveHazards() error {
	owner, err := f.awaitOwner()
	if err != nil {
		return err
	}
	f.keepOwner()
	var report struct {
		ETag    string   `json:"etag"`
		IDs     []string `json:"transaction_ids"`
		Open    []string `json:"open_transaction_ids"`
		InDoubt int      `json:"in_doubt"`
		// These fields are from gavel recover.
		Missing []object `json:"missing"`
		Unknown int      `json:"unknown"`
		There   int      `json:"there"`
	}
	run := func(line string) error {
		out, err := f.runGavel(owner, line+" -o json")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &report)
	}
	resolve := "tx resolve --delegate " + f.bank + " --abort --timeout 1m "
	testmain.Poll(hang, func() bool {
		err = run(resolve + "--dry-run")
		return err != nil || report.InDoubt == 0
	})
	if held := int(f.heldCommits.Load()); err != nil || len(report.IDs) < held {
		return errors.Join(err, fmt.Errorf("the dry run lists %v for %d COMMITs", report, held))
	}
	err = errors.Join(run(resolve+"--reason failover --etag "+report.ETag),
		run("recover --timeout 1m --restored "+f.bank))
	left, listErr := f.runGavel(owner, "tx ls --state HEURISTIC")
	if left != "" || len(report.Open)+len(report.Missing)+report.Unknown > 0 || report.There == 0 {
		err = errors.Join(err, fmt.Errorf("work is left: %+v\n%s", report, left))
	}
	f.t.Logf("one command has ended %d hazards", len(report.IDs))
	return errors.Join(err, listErr)
}
