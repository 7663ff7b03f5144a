// Package lock is `gavel lock`: it runs a command on one machine at a time, and lists the locks
// of a coordinator.
package lock

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/txn"
)

// The variables that the command finds in its environment.
const (
	nameVariable  = "GAVEL_LOCK_NAME"
	tokenVariable = "GAVEL_LOCK_TOKEN"
	logVariable   = "GAVEL_LOCK_LOG"
)

// options are the flags of the commands.
type options struct {
	coordinator reach.Coordinator
	timeout     time.Duration
	wait, ttl   time.Duration
	atLeast     time.Duration
	killAfter   time.Duration
	label       string
}

const long = `Run a command while holding a named lock, so that it runs on one machine at a time.

The command receives these environment variables:

  GAVEL_LOCK_NAME    the name of the lock
  GAVEL_LOCK_TOKEN   the fencing token, which is higher than that of any earlier holder
  GAVEL_LOCK_LOG     the log that granted the lock

To protect your data, reject writes with an older token. In Go, use client.WithLockToken and
client.WithLockLog.

The command's process group is terminated before the next holder starts:

  - If gavel lock receives SIGINT, SIGTERM, SIGHUP or SIGQUIT, the group gets SIGTERM, and SIGKILL
    after --kill-after. The same happens once the command has exited and its output is closed.
  - If the lock cannot be renewed, the group gets SIGTERM in the last fifth of --ttl, and SIGKILL
    before the lock expires.
  - If gavel lock is killed or crashes, Linux sends SIGKILL immediately.

In these cases, only the token protects your data:

  - A process leaves the group (setsid, a daemon, a container) or runs as another user (sudo).
  - gavel lock or its machine pauses for longer than --ttl.
  - gavel lock is killed or crashes on a system other than Linux.

Use --at-least to run a short cron job once even if the machines' clocks differ. The lock stays
held for that long after it is granted, even if gavel lock exits or is killed. A coordinator
restart may reset this timer, so keep the value below half of the job's interval.

gavel lock exits with the command's exit code, or with 128 plus the number of the signal that
terminated the command. It exits with 3 if no coordinator is reachable, and with 4 if another
process holds the lock or the lock was lost.`

// Command is `gavel lock` with `gavel lock ls`.
func Command(io ui.IO) *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "lock NAME -- COMMAND [ARG ...]",
		Short: "Run a command on one machine at a time; list locks",
		Long:  long,
		Example: `  gavel lock nightly-report -- /usr/local/bin/report
  gavel lock --wait 10m backup -- sh -c 'pg_dump bank | gzip > /backup/bank.gz'
  gavel lock --at-least 5m hourly-mail -- ./send-mail
  gavel lock ls`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 || cmd.ArgsLenAtDash() != 1 {
				return exit.Usagef("For example: gavel lock nightly -- ./report.sh.",
					"the arguments must be NAME -- COMMAND")
			}
			if o.killAfter < 0 {
				return exit.Usagef("", "--kill-after must not be negative (got %v)", o.killAfter)
			}
			if o.atLeast < 0 || o.atLeast > txn.MaxLockTTL {
				return exit.Usagef("", "--at-least must be between 0s and %v (got %v)",
					txn.MaxLockTTL, o.atLeast)
			}
			return o.run(cmd.Context(), io, args[0], args[1:])
		},
	}
	shared := cmd.PersistentFlags()
	o.coordinator.AddFlags(shared, io.Getenv)
	input.DurationVar(shared, &o.timeout, "timeout", 10*time.Second, "timeout for requests to "+
		"the coordinator")
	fs := cmd.Flags()
	input.DurationVar(fs, &o.wait, "wait", 0, "how long to wait for the lock (default: not at all)")
	input.DurationVar(fs, &o.ttl, "ttl", txn.DefaultLockTTL, "time until the lock expires if "+
		"this machine fails or cannot reach a coordinator")
	input.DurationVar(fs, &o.atLeast, "at-least", 0, "minimum time to hold the lock, even if the "+
		"command exits earlier; at most 1h")
	input.DurationVar(fs, &o.killAfter, "kill-after", 5*time.Second, "time between SIGTERM and "+
		"SIGKILL")
	fs.StringVar(&o.label, "label", "", "`TEXT` that gavel lock ls shows for the holder (default: "+
		"host and process)")
	cmd.AddCommand(listCommand(io, o))
	return cmd
}

func (o *options) run(ctx context.Context, io ui.IO, name string, command []string) error {
	if o.label == "" {
		host, err := os.Hostname()
		if err != nil {
			return err
		}
		o.label = fmt.Sprintf("%s, process %d", host, os.Getpid())
	}
	return o.coordinator.Call(ctx, o.timeout, func(ctx context.Context, c *remote.Client) error {
		lock, err := o.acquire(ctx, c, name)
		if err != nil {
			return err
		}
		defer lock.Unlock()
		env := []string{nameVariable + "=" + name,
			tokenVariable + "=" + strconv.FormatUint(lock.Token(), 10)}
		if log := client.LockLog(lock.Context()); log != 0 {
			env = append(env, logVariable+"="+log.String())
		}
		return o.runUnderLock(ctx, io, lock, command, env)
	})
}

// acquire waits for the lock until ctx ends. The lock itself outlives ctx: a signal to this process
// is passed on to the command, which needs the lock until it has ended.
func (o *options) acquire(
	ctx context.Context, c *remote.Client, name string,
) (*client.Lock, error) {
	waiting, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	defer stop()
	lock, err := client.New(c, client.AskFor(o.timeout)).Lock(waiting, name,
		client.LockWait(o.wait), client.LockTTL(o.ttl), client.LockLabel(o.label),
		client.LockAtLeast(o.atLeast))
	if errors.Is(err, client.ErrLockHeld) {
		e := *exit.Classify(err)
		e.Data = "The command was not run."
		return nil, &e
	}
	return lock, err
}
