package snapshot

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

const (
	restorePointFlag = "restore-point"
	// restorePointTimeout is the default of --timeout for a restore point.
	restorePointTimeout = time.Minute
	// attemptTimeout abandons a server that hangs, so the next attempt can reach its successor.
	attemptTimeout = 30 * time.Second
	// retryPause lets delayed commits run between two attempts.
	retryPause = time.Second
)

// namePattern leaves room for the suffix within PostgreSQL's limit of 63 bytes.
var namePattern = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,36}$`)

// RestorePoint is the JSON output of --restore-point.
type RestorePoint struct {
	Name    string        `json:"restore_point"`
	Log     string        `json:"log_id"`
	Servers []ServerPoint `json:"servers"`
	Restore RestoreSteps  `json:"restore"`
}

// ServerPoint is the position of a restore point at one server.
type ServerPoint struct {
	Resources []string `json:"resources"`
	Timeline  uint32   `json:"timeline"`
	LSN       string   `json:"lsn"`
	// WALFile is the last file that a restore needs.
	WALFile string `json:"wal_file"`

	isArchivingOff bool
}

// runRestorePoint retries until a restore point is confirmed, or until the timeout.
func (o *options) runRestorePoint(ctx context.Context, io ui.IO, command []string) error {
	switch {
	case !namePattern.MatchString(o.restorePoint):
		return exit.Usagef("", "--restore-point must have 1 to 36 letters, digits, dots, hyphens "+
			"or underscores (got %.80q)", o.restorePoint)
	case len(command) > 0 || o.strict:
		return exit.Usagef("", "--restore-point must not be given with --strict or a command")
	}
	targets, err := o.resolveWritable(io)
	if err != nil {
		return err
	}
	file, err := o.coordinator.File.Load()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	var last error
	for {
		point, err := o.tryRestorePoint(ctx, targets)
		if err == nil {
			warnIfArchivingIsOff(io, point.Servers)
			point.Restore = o.planRestore(ctx, io, file.Coordinator, point)
			return o.printRestorePoint(io, point)
		}
		// An attempt that the timeout has cut off says less than the attempt before it.
		if last == nil || ctx.Err() == nil || txn.ReasonOf(err) != "" {
			last = err
		}
		if !isTransient(err) || !pause.For(ctx, retryPause) {
			return explainNoPoint(ctx, last)
		}
	}
}

// resolveWritable omits read-only resources, which have no part in a commit.
func (o *options) resolveWritable(io ui.IO) (map[string]resource.Target, error) {
	targets := map[string]resource.Target{}
	for _, name := range slices.Sorted(maps.Keys(o.refs)) {
		target, err := resolvePostgres(dsn.Source{Getenv: io.Getenv}, name, o.refs[name])
		if err != nil {
			return nil, err
		}
		if !target.ReadOnly {
			targets[name] = target
		}
	}
	if len(targets) == 0 {
		return nil, exit.Usagef("", "--restore-point needs a resource that is not read-only")
	}
	return targets, nil
}

// tryRestorePoint makes one attempt. It connects anew, to follow a failover or a takeover.
func (o *options) tryRestorePoint(
	ctx context.Context, targets map[string]resource.Target,
) (RestorePoint, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var set serverSet
	defer set.close(ctx)
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		if err := set.addDatabase(ctx, name, targets[name]); err != nil {
			return RestorePoint{}, err
		}
	}
	// Recovery stops at the first point with a name, so a failed attempt's name is never reused.
	point := RestorePoint{Name: o.restorePoint + newNameSuffix()}
	var writeErr error
	err := o.coordinator.Call(ctx, connectTimeout, func(
		ctx context.Context, c *remote.Client,
	) error {
		token, err := c.StartHold(ctx, set.databases)
		if err != nil {
			return err
		}
		writeErr = set.writePoints(ctx, point.Name)
		// Call ConfirmHold even after a failure, because the call ends the hold.
		log, err := c.ConfirmHold(ctx, token)
		point.Log = log.String()
		return err
	})
	if err := cmp.Or(writeErr, err); err != nil {
		return RestorePoint{}, err
	}
	point.Servers, err = set.switchWAL(ctx)
	return point, err
}

func newNameSuffix() string {
	return "-" + time.Now().UTC().Format("20060102T150405Z") + "-" +
		strings.ToLower(rand.Text()[:8])
}

func isTransient(err error) bool {
	code := exit.Classify(err).Code
	return code == exit.Unreachable || code == exit.Unknown ||
		txn.ReasonOf(err) == txn.ReasonReadExpired
}

func explainNoPoint(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	e := *exit.Classify(err)
	e.Data = "There is no new restore point to use. Ignore the names in PostgreSQL's server log."
	if isTransient(err) {
		e.Code = exit.Unreachable
	}
	refusal, ok := errors.AsType[*txn.Refusal](err)
	if !ok {
		return &e
	}
	switch e.What = refusal.Message; refusal.Reason {
	case txn.ReasonInvalid:
		e.Do = "Give --resource NAME=URL with the primary of every PostgreSQL resource, also for " +
			"a resource that has a sidecar."
	case txn.ReasonNotReady, txn.ReasonReadExpired:
		e.Do = "Try again, or give a longer --timeout. To find the cause, run gavel status"
	case txn.ReasonOtherLog:
		e.Do = "Let all applications of these databases use one log."
	case txn.ReasonNotClosable: // The coordinator does not have the calls.
		e.Do = "Upgrade all coordinators of the log."
	}
	return &e
}

// warnIfArchivingIsOff does not fail the command, because pg_receivewal needs no archive_mode.
func warnIfArchivingIsOff(io ui.IO, servers []ServerPoint) {
	for _, s := range servers {
		if s.isArchivingOff {
			fmt.Fprintf(io.Err, "warning: archive_mode is off at the server of %s; the point is "+
				"usable only if a program such as pg_receivewal stores that server's WAL\n",
				strings.Join(s.Resources, ", "))
		}
	}
}

func (o *options) printRestorePoint(io ui.IO, point RestorePoint) error {
	if o.format == ui.JSON {
		return ui.WriteJSON(io.Out, point)
	}
	fmt.Fprintf(io.Out, "restore point  %s\nlog            %s\n\n", point.Name, point.Log)
	var rows [][]string
	for _, s := range point.Servers {
		rows = append(rows, []string{strings.Join(s.Resources, " "),
			strconv.FormatUint(uint64(s.Timeline), 10), s.LSN, s.WALFile})
	}
	ui.WriteTable(io.Out, []string{"resources", "timeline", "position", "WAL file"}, rows)
	fmt.Fprintln(io.Out, "\nThe point is usable once each server has archived its WAL up to this "+
		"file.")
	return printRestoreSteps(io.Out, point)
}
