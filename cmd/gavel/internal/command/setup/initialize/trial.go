package initialize

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// trialRetryInterval is the time between two attempts at a coordinator that is still starting.
	trialRetryInterval = 50 * time.Millisecond
	// maxTrialBranches bounds the connections and prepared slots that one trial transaction takes.
	maxTrialBranches = 8
)

// runTrial commits transactions over the databases, and reports whether a coordinator was running
// already. If none is, it runs `gavel coordinator` with the settings file for that time. So the
// trial uses the real log, and the next start finishes the branches of one that was killed.
func (s *setup) runTrial(ctx context.Context, direct []*database) (isRunning bool, err error) {
	if len(direct) == 0 {
		fmt.Fprintf(s.io.Out, "\nNo trial commit applies, because all of these resources have "+
			"sidecars. Check the sidecars:\n\n    %s\n", s.formatCommand("doctor"))
		return false, nil
	}
	addr, canStart, err := s.findCoordinator(ctx)
	if err != nil {
		return false, err
	}
	if isRunning = addr != ""; !isRunning && !canStart {
		return false, s.skipTrial("no coordinator owns the log", s.startTask(), s.trialTask())
	}
	if !isRunning {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		var stop func() error
		if addr, stop, err = s.startCoordinator(ctx, cancel); err != nil {
			return false, err
		}
		defer func() {
			// If the coordinator has failed, the trial's own error only says that it is gone.
			if cause := stop(); cause != nil && err != nil {
				err = s.trialError(cause)
			} else {
				err = cmp.Or(err, cause)
			}
		}()
	}
	conn, err := s.dial(addr)
	if err != nil {
		return isRunning, s.trialError(err)
	}
	defer conn.Close()
	if isRunning {
		if err := s.addResources(ctx, conn); err != nil {
			return true, err
		}
	}
	groups, err := s.groupForTrial(ctx, direct)
	if err != nil {
		return isRunning, s.trialError(err)
	}
	for _, some := range groups {
		if err := s.reportTrial(s.commitTrial(ctx, conn, some)); err != nil {
			return isRunning, err
		}
	}
	return isRunning, nil
}

// groupForTrial returns the databases of each trial transaction. Each MySQL or MariaDB delegate
// gets a separate transaction, because a second delegate would write XA to its binary log.
func (s *setup) groupForTrial(ctx context.Context, all []*database) ([][]*database, error) {
	var groups [][]*database
	var others []*database
	for _, d := range all {
		switch isDelegate, err := s.isMySQLDelegate(ctx, d); {
		case err != nil:
			return nil, fmt.Errorf("resource %s: %w", d.name, err)
		case isDelegate:
			groups = append(groups, []*database{d})
		default:
			others = append(others, d)
		}
	}
	return slices.AppendSeq(groups, slices.Chunk(others, maxTrialBranches)), nil
}

func (s *setup) isMySQLDelegate(ctx context.Context, d *database) (bool, error) {
	if !d.isMySQL() || !slices.Contains(d.inventory.Own, "marker") {
		return d.isMySQL() && s.willDelegate(d), nil
	}
	t, err := resource.ResolveTarget(s.src, d.name, d.ref)
	if err != nil {
		return false, err
	}
	defer t.Password.Stop()
	pool := s.openMySQL(t)
	defer pool.Close()
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	conn, err := pool.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	place, err := xabranch.Look(ctx, conn)
	return place.IsDelegate, err
}

// skipTrial ends the command with a failure, because the set-up is not verified.
func (s *setup) skipTrial(reason string, tasks ...string) error {
	s.printApplicationLines()
	printTasks(s.io.Out, "There is no trial commit: "+reason+". Left to do:", tasks)
	return exit.Silent(exit.Failure)
}

// addResources makes a running coordinator load the resources that it does not have yet.
func (s *setup) addResources(ctx context.Context, conn *remote.Client) error {
	ctx, cancel := context.WithTimeout(input.WithOperator(ctx, "gavel init"), s.timeout)
	defer cancel()
	known, err := conn.Resources(ctx)
	if err != nil && !isDenied(err) {
		return s.trialError(err)
	}
	// A client that may not list resources can still run the trial.
	canList := err == nil
	var tasks []string
	for _, d := range s.databases {
		if !canList && d.source == fromSettings ||
			slices.ContainsFunc(known, func(r txn.ResourceInfo) bool { return r.Name == d.name }) {
			continue
		}
		if err := conn.AddResource(ctx, d.name); err != nil {
			tasks = append(tasks, fmt.Sprintf("The coordinator answered: %v\nRestart it with "+
				"these settings, or run as an operator:\n%s", err,
				s.formatCommand("resource", "add", d.name)))
			continue
		}
		fmt.Fprintf(s.io.Out, "\nThe running coordinator has loaded %s.\n", d.name)
		if logstore.IsShared(s.set.Data) && s.isFirst("standbys") {
			fmt.Fprintln(s.io.Out,
				"Restart its standby coordinators with the new settings and secrets.")
		}
	}
	if len(tasks) > 0 {
		return s.skipTrial("the running coordinator lacks a resource",
			append(tasks, s.trialTask())...)
	}
	return nil
}

// reportTrial takes the results of commitTrial.
func (s *setup) reportTrial(result txn.Result, err error) error {
	if isDenied(err) {
		return s.skipTrial("the access file does not allow it", "Store the token of a client in "+
			s.secretPath("client-token")+", and add this line to "+s.file+":\nclient-token: "+
			strconv.Quote("file:"+s.secretPath("client-token")), s.trialTask())
	}
	if err != nil {
		return s.trialError(err)
	}
	var names []string
	for _, b := range result.Branches {
		if b.State != txn.BranchCommitted {
			return s.trialError(fmt.Errorf("the branch of %s at %s is %s", result.ID, b.Resource,
				b.State))
		}
		names = append(names, b.Resource)
	}
	fmt.Fprintf(s.io.Out, "\nTrial commit: %s is %s at %s.\n", result.ID, result.Outcome,
		strings.Join(names, ", "))
	return nil
}

func (s *setup) trialError(err error) error {
	e := *exit.Classify(err)
	e.Code, e.What = exit.Failure, "the trial commit failed: "+e.What
	e.Data = "The set-up stays. None of your rows changed."
	e.Do = "Look for the cause:\n" + s.formatCommand("doctor")
	return &e
}

// findCoordinator returns the address of the one that runs. Without one, it reports whether the
// trial may start its own. That must not take a shared log from an owner that only stalls.
func (s *setup) findCoordinator(ctx context.Context) (addr string, canStart bool, err error) {
	if !logstore.IsShared(s.set.Data) {
		isLocked, err := logstore.IsLocked(s.set.Data)
		if isLocked {
			addr = reach.DialAddr(s.set.GRPC)
		}
		return addr, true, err
	}
	state, err := s.findLog(ctx, s.set.Data)
	// The lease of an earlier trial's coordinator may have outlived it.
	_, port, _ := net.SplitHostPort(s.set.GRPC)
	if strings.HasPrefix(state.owner, "127.0.0.1:") && state.owner != "127.0.0.1:"+port &&
		state.owner != s.set.Advertise {
		state.owner = ""
	}
	return state.owner, state.epoch == 0, err
}

// startCoordinator serves on free ports of loopback until stop is called. cancel must cancel ctx,
// and is also called when the coordinator exits.
func (s *setup) startCoordinator(
	ctx context.Context, cancel context.CancelFunc,
) (addr string, stop func() error, err error) {
	banner, out := io.Pipe()
	quiet := s.io
	quiet.Out, quiet.Err, quiet.Terminal = out, io.Discard, false
	// The temporary address must not appear in the commands that init suggests.
	quiet.Suggest = s.io.Suggest.WithFlags(map[string][]string{})
	cmd := s.newCoordinator(quiet)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs([]string{"--config", s.file, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0",
		"--advertise=", "--explain=false"})
	done := make(chan error, 1)
	go func() {
		defer cancel()
		defer out.Close()
		done <- cmd.ExecuteContext(ctx)
	}()
	stop = func() error {
		cancel()
		return <-done
	}
	defer banner.Close()
	for lines := bufio.NewScanner(banner); lines.Scan(); {
		if words := strings.Fields(lines.Text()); len(words) > 1 && words[0] == "gRPC" {
			return words[1], stop, nil
		}
	}
	return "", nil, cmp.Or(stop(), errors.New("the coordinator ended before it served"))
}

// dial connects as an application does, with the client's credentials of the settings file.
func (s *setup) dial(addr string) (*remote.Client, error) {
	own, files := s.set.TLS(), s.set.ClientSecure().TLS()
	if files.IsZero() {
		files = own
	}
	files.CA = cmp.Or(files.CA, own.CA)
	opts := []remote.Option{remote.WithTLS(files), remote.WithPatience(s.timeout)}
	if ref := s.set.ClientToken; ref != "" {
		opts = append(opts, remote.WithTokenSource(func(context.Context) (string, error) {
			return s.src.LookupToken(ref)
		}))
	}
	if s.set.Insecure {
		opts = append(opts, remote.WithInsecure())
	}
	if own.IsZero() {
		return remote.Dial(addr, opts...)
	}
	cert, err := s.loadCertificate()
	if err != nil {
		return nil, err
	}
	// The operator's own certificate need not name loopback.
	if host, _, _ := net.SplitHostPort(addr); cert.VerifyHostname(host) != nil &&
		len(cert.DNSNames) > 0 {
		name := strings.Replace(cert.DNSNames[0], "*", "any", 1)
		opts = append(opts, remote.WithDialOptions(grpc.WithAuthority(name)))
	}
	return remote.Dial(addr, opts...)
}

// commitTrial tries until the coordinator has its log and has looked at all resources.
func (s *setup) commitTrial(
	ctx context.Context, conn *remote.Client, direct []*database,
) (result txn.Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	var branches []trialBranch
	for _, d := range direct {
		b, err := s.openTrialBranch(ctx, d)
		if err != nil {
			return result, err
		}
		defer b.close()
		branches = append(branches, b)
	}
	work := func(ctx context.Context) error {
		for _, b := range branches {
			if err := b.write(ctx); err != nil {
				return err
			}
		}
		// Without an id, a transaction at one database would commit without the coordinator.
		_, err := client.IDFrom(ctx)
		return err
	}
	c := client.New(conn, client.Name("gavel init"), client.Report(&result),
		client.Wait(s.timeout))
	for {
		next := c.InTx(ctx, work)
		if next == nil {
			return result, nil
		}
		if ctx.Err() == nil || err == nil {
			err = next
		}
		if isFinalRefusal(next) || !pause.For(ctx, trialRetryInterval) {
			return result, err
		}
	}
}

// isFinalRefusal reports whether waiting for the coordinator cannot help.
func isFinalRefusal(err error) bool {
	return isDenied(err) || txn.ReasonOf(err) == txn.ReasonNoResource
}

func isDenied(err error) bool {
	reason := txn.ReasonOf(err)
	return reason == txn.ReasonDenied || reason == txn.ReasonUnauthenticated
}

// trialBranch is the trial's work at one database.
type trialBranch struct {
	// write makes the branch count as a writer, and changes no row.
	write func(context.Context) error
	close func()
}

// openTrialBranch logs in as the coordinator's role: the application's password is not known.
func (s *setup) openTrialBranch(ctx context.Context, d *database) (trialBranch, error) {
	t, err := resource.ResolveTarget(s.src, d.name, d.ref)
	if err != nil {
		return trialBranch{}, err
	}
	if t.Kind == resource.KindMySQL {
		pool := s.openMySQL(t)
		db := sqltx.NewMySQL(d.name, pool)
		return trialBranch{close: func() { _ = pool.Close(); t.Password.Stop() },
			write: func(ctx context.Context) error {
				if s.delegate == d.name {
					// A handle falls back to XA if the coordinator has not seen the markers yet.
					db = sqltx.NewMySQL(d.name, pool)
				}
				// The branch's own row in gavel.branch is its write.
				_, err := db.ExecContext(ctx, "DO 1")
				return err
			}}, nil
	}
	defer t.Password.Stop()
	config, err := pgxpool.ParseConfig("")
	if err == nil {
		config.ConnConfig, err = pglogin.Config(ctx, t.DSN, t.Credentials())
	}
	if err != nil {
		return trialBranch{}, err
	}
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return trialBranch{}, err
	}
	db := pgxtx.New(d.name, pool)
	return trialBranch{close: pool.Close, write: func(ctx context.Context) error {
		// A transaction with a number counts as one that has written.
		_, err := db.Exec(ctx, "SELECT pg_catalog.pg_current_xact_id()")
		return err
	}}, nil
}
