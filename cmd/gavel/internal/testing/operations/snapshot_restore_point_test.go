//go:build integration || soak

package operations_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/snapshot"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// restoreRig has two servers with base backups and WAL archives. A log in PostgreSQL is on the
// first server, so a restore brings back an old copy of the log.
type restoreRig struct {
	*rig.Rig

	t       *testing.T
	servers []*backups
	client  *client.Client
	// newLog is the place of the last restore's log.
	newLog string
}

func newRestoreRig(t *testing.T, log rig.LogKind, coordinators int) *restoreRig {
	t.Helper()
	r, config := &restoreRig{t: t}, rig.Config{Log: log}
	for range 2 {
		b, d := newArchive(t)
		b.srv = testdb.StartPostgres(t, pghost.Config{Settings: d.Settings})
		r.servers = append(r.servers, b)
		config.Databases = append(config.Databases, rig.DatabaseConfig{Server: b.srv, Proxy: true})
	}
	config.LogDatabase.Server = r.servers[0].srv
	r.Rig = rig.New(t, config)
	if !strings.Contains(r.InitOutput, dbsetup.RestorePointGrant(rig.CoordinatorRole)) {
		t.Errorf("init has not printed the grant:\n%s", r.InitOutput)
	}
	grantRestorePoints(t, r.Rig)
	for _, b := range r.servers {
		b.copy("base")
	}
	for range coordinators {
		_, err := r.StartCoordinator(t.Context())
		rig.Must(t, err)
	}
	conn, err := r.Dial()
	rig.Must(t, err)
	rig.Must(t, rig.AwaitResources(t.Context(), conn, r.Names()...))
	r.client = client.New(conn)
	return r
}

func grantRestorePoints(t *testing.T, r *rig.Rig) {
	t.Helper()
	for _, d := range r.Databases {
		rig.Must(t, d.Exec(t.Context(), dbsetup.RestorePointGrant(rig.CoordinatorRole)))
	}
}

// startLoad runs transfers in the classic, the parallel and the delegate plan.
func (r *restoreRig) startLoad() *rig.Load {
	load := r.StartLoad(r.t.Context(), r.client, 3, nil,
		[]client.Option{client.Ack(txn.AckDecided)}, []client.Option{client.Delegate(rig.BankA)})
	rig.Must(r.t, r.Ledger.AwaitCommits(r.t.Context(), 10))
	return load
}

// startSlow runs a transfer that locks no account, and calls beforeCommit after its statements. The
// returned function waits for the result.
func (r *restoreRig) startSlow(
	n int64, beforeCommit func(context.Context), options ...client.Option,
) func() error {
	result := make(chan error, 1)
	go func() {
		result <- r.client.InTx(r.t.Context(), func(ctx context.Context) error {
			for _, d := range r.Databases {
				if err := d.Move(ctx, n, rig.Accounts, 0); err != nil {
					return err
				}
			}
			beforeCommit(ctx)
			return nil
		}, append(options, client.Timeout(testmain.Timeout))...)
	}()
	return func() error { return <-result }
}

// startSlowDelegate returns once a running delegate has prevented a restore point.
func (r *restoreRig) startSlowDelegate() (finish func() error) {
	r.t.Helper()
	paused, resume := context.WithCancel(r.t.Context())
	ids := make(chan txn.ID, 1)
	wait := r.startSlow(r.Ledger.NextNumber(), func(ctx context.Context) {
		id, err := client.IDFrom(ctx)
		if err != nil {
			r.t.Error(err)
		}
		ids <- id
		<-paused.Done()
	}, client.Delegate(rig.BankA))
	refused := clitest.WantAtTimeout(r.t, append(r.pointArgs(), "--timeout"), exit.Unreachable,
		(<-ids).String())
	if strings.Contains(refused.Out+refused.Err, "nightly-") {
		r.t.Errorf("a failed command has printed a name: %+v", refused)
	}
	return func() error { resume(); return wait() }
}

func (r *restoreRig) pointArgs() []string {
	return []string{"snapshot", "--restore-point", "nightly", "--config", r.SettingsFile,
		"--coordinator", r.GRPC(), "-o", "json"}
}

// awaitArchived parses the command's output, and waits for the files that it names.
func (r *restoreRig) awaitArchived(result clitest.Result) (point snapshot.RestorePoint) {
	r.t.Helper()
	rig.Must(r.t, json.Unmarshal([]byte(result.Want(r.t, exit.OK).Out), &point))
	if strings.Contains(result.Err, "archive_mode") {
		r.t.Errorf("a warning about servers that archive: %s", result.Err)
	}
	for i, b := range r.servers {
		clitest.Eventually(r.t, "the archived WAL file", func() bool {
			info, err := os.Stat(filepath.Join(b.archive(), point.Servers[i].WALFile))
			return err == nil && info.Size() == 16<<20
		})
	}
	return point
}

// restore runs the steps that came with the point, and returns the transfers that both databases
// have.
func (r *restoreRig) restore(point snapshot.RestorePoint) []int64 {
	t := r.t
	t.Helper()
	for _, p := range r.Coordinators {
		p.Kill()
	}
	for i, b := range r.servers {
		b.restore("base", "restore_command = 'cp "+b.archive()+"/%f %p'\n"+
			"recovery_target_name = '"+point.Name+"'\nrecovery_target_action = 'promote'\n"+
			fmt.Sprintf("recovery_target_timeline = '%d'\n", point.Servers[i].Timeline))
		r.Databases[i].Pool.Reset()
	}
	out, err := exec.CommandContext(t.Context(), "sh", "-c",
		point.Restore.Commands[0]+`; printf %s "$NEW_LOG"`).Output()
	rig.Must(t, err)
	r.newLog = string(out)
	// Exit code 1 means that prepared branches remain.
	rebuilt := r.paste(point.Restore.Commands[1], r.newLog)
	if rebuilt.Code != exit.OK {
		rebuilt.Want(t, exit.Failure, "to one restore point", "--roll-back "+point.Log)
	}
	r.paste(point.Restore.Commands[2], r.newLog).Want(t, exit.OK, "data: "+r.newLog)
	restored := r.wantWholeTransfers()

	s := clitest.Start(t, "coordinator", "--config", r.SettingsFile, "--data", r.newLog)
	conn := dialServer(t, s)
	rig.Must(t, rig.AwaitResources(t.Context(), conn, r.Names()...))
	rig.Must(t, r.Transfer(t.Context(), client.New(conn)))
	if n := len(r.wantWholeTransfers()) - len(restored); n != 1 {
		t.Errorf("the first new transfer has added %d rows", n)
	}
	runAt(t, s, "snapshot", "--restore-point", "next", "--config", r.SettingsFile).Want(t, exit.OK,
		"recovery_target_name = 'next-", "recovery_target_timeline = '", "gavel recover --rebuild")
	if stopped := s.Stop(t); strings.Contains(stopped.Err, "ERROR") {
		t.Errorf("the new coordinator has raised an alarm:\n%s", stopped.Err)
	}
	return restored
}

// paste runs a printed command with a value for NEW_LOG.
func (r *restoreRig) paste(command, newLog string) clitest.Result {
	r.t.Helper()
	return clitest.Paste(r.t, strings.Replace(command, `"$NEW_LOG"`, ui.ShellJoin(newLog), 1),
		"gavel recover")
}

func (r *restoreRig) wantWholeTransfers() []int64 {
	r.t.Helper()
	prepared, err := r.ListPrepared(r.t.Context())
	rig.Must(r.t, err)
	var rows [2][]int64
	for i, d := range r.Databases {
		rows[i], err = rig.QueryColumn[int64](r.t.Context(), d, "SELECT n FROM ledger ORDER BY n")
		rig.Must(r.t, err)
	}
	if len(prepared) > 0 || !slices.Equal(rows[0], rows[1]) {
		r.t.Fatalf("half a transfer: %q are prepared, and the rows are\n%v\n%v", prepared, rows[0],
			rows[1])
	}
	return rows[0]
}

// TestRestorePointUnderLoad: at the point, only bank_a has prepared a slow transfer. The transfer
// commits later, so the old log would commit that half after the restore.
func TestRestorePointUnderLoad(t *testing.T) {
	t.Parallel()
	r := newRestoreRig(t, rig.LogInDirectory, 1)
	trap := r.Databases[1].Proxy.Arm(proxy.Fault{Statement: proxy.Prepare, Act: proxy.HoldRequest})
	slow := r.Ledger.NextNumber()
	awaitSlow := r.startSlow(slow, func(context.Context) {})
	<-trap.Caught()
	clitest.Eventually(t, "the branch at bank_a", func() bool {
		prepared, err := r.ListPrepared(t.Context())
		return err == nil && len(prepared) == 1
	})
	load := r.startLoad()
	rig.Must(t, r.startSlowDelegate()())
	before := r.Ledger.Transfers()
	point := r.awaitArchived(clitest.Run(t, r.pointArgs()...))
	trap.Release()
	rig.Must(t, awaitSlow())
	load.Stop()
	for _, transfer := range r.Ledger.Transfers() {
		if transfer.Answer != rig.Committed {
			t.Errorf("a request has failed: %v", transfer)
		}
	}
	restored := r.restore(point)
	if slices.Contains(restored, slow) {
		t.Error("the restored databases have the slow transfer")
	}
	for _, transfer := range before {
		if transfer.Answer == rig.Committed && !slices.Contains(restored, transfer.N) {
			t.Errorf("the point lacks an earlier commit: %v", transfer)
		}
	}
}

func TestRestorePointRefusals(t *testing.T) {
	t.Parallel()
	r, server := newPrivateRig(t)
	s := serveRig(t, r)
	a, b := r.Databases[0].ResourceURL(), r.Databases[1].ResourceURL()
	run := func(code exit.Code, said string, resources ...string) {
		t.Helper()
		args := []string{"snapshot", "--restore-point", "nightly", "--resource", "bank_a=" + a}
		for _, ref := range resources {
			args = append(args, "--resource", ref)
		}
		if got := runAt(t, s, args...).Want(t, code, said); code != exit.OK && got.Out != "" {
			t.Errorf("a failed command has printed %s", got.Out)
		}
	}
	run(exit.Refused, dbsetup.RestorePointGrant(rig.CoordinatorRole), "bank_b="+b)
	grantRestorePoints(t, r)
	run(exit.OK, "bank_a bank_b", "bank_b="+b, "replica="+b+"&gavel_read_only=true")
	run(exit.OK, "archive_mode is off at the server of bank_a, bank_b", "bank_b="+b)
	run(exit.OK, "Replace NEW_PLACE", "bank_b="+b)
	run(exit.Usage, `"bank_b" is missing`)
	run(exit.Usage, "is registered under this name", "bank_b="+a)

	other := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource", "bank_b="+b)
	rig.Must(t, rig.AwaitResources(t.Context(), dialServer(t, other), "bank_b"))
	run(exit.Refused, "cannot hold its commits", "bank_b="+b)

	rig.Must(t, server.Exec(t.Context(), "postgres", "CREATE ROLE "+pgbranch.LosslessRole))
	run(exit.Refused, "cannot check the timeline", "bank_b="+b)
}
