// Package check is `gavel status check`: one look at a running coordinator for a monitoring system
// that runs commands, in the form and with the exit codes that it expects.
package check

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

const long = `Check the health of a running coordinator. The result is the verdict of gavel
status and the console. The output includes two values for each database: the age of
its oldest prepared branch, and the number of prepared slots in use. A threshold flag replaces
the verdict on its value.

The exit code depends on the format:

  nagios       0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN
  json         0 if healthy, 1 if not, 3 if no coordinator owns the log
  prometheus   0 if the metrics were written, for the textfile collector of node_exporter`

// options are what the command was told.
type options struct {
	coordinators       scrape.Coordinators
	warnAge, critAge   time.Duration
	warnUsed, critUsed int
	format             format
	// isSet reports whether the command line has a flag.
	isSet func(flag string) bool
}

// Command is `gavel status check`.
func Command(io ui.IO) *cobra.Command {
	o := &options{format: formatNagios}
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check a coordinator from a monitoring system such as Nagios",
		Long:  long,
		Example: `  gavel status check
  gavel status check --http g1:7441,g2:7441,g3:7441 --warn-age 10s --crit-age 1m
  gavel status check -o prometheus > /var/lib/node_exporter/gavel.prom`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.validate(); err != nil {
				return o.usageError(err)
			}
			found, err := o.runChecks(cmd.Context(), io.Now())
			if err != nil {
				return o.usageError(err)
			}
			return o.format.write(io.Out, found)
		},
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return o.usageError(cmd.Parent().FlagErrorFunc()(cmd, err))
	})
	fs := cmd.Flags()
	o.isSet = fs.Changed
	input.DurationVar(fs, &o.warnAge, "warn-age", health.WarnAge, "warning threshold for the age "+
		"of a prepared branch")
	input.DurationVar(fs, &o.critAge, "crit-age", 5*time.Minute, "critical threshold for the age "+
		"of a prepared branch; without either age flag, the verdict's "+
		health.CriticalAge.String()+" applies")
	fs.IntVar(&o.warnUsed, "warn-used", health.WarnSlots, "warning threshold for prepared slots "+
		"in use, in percent")
	fs.IntVar(&o.critUsed, "crit-used", health.CriticalSlots, "critical threshold for prepared "+
		"slots in use, in percent")
	fs.VarP(&o.format, "output", "o", "output format")
	o.coordinators.AddFlags(fs, io.Getenv)
	return cmd
}

func (o *options) validate() error {
	if o.warnAge <= 0 || o.warnAge > o.critAge {
		return exit.Usagef("", "--warn-age must be positive, and at most --crit-age (got %v and "+
			"%v)", o.warnAge, o.critAge)
	}
	if o.warnUsed <= 0 || o.warnUsed > o.critUsed {
		return exit.Usagef("", "--warn-used must be positive, and at most --crit-used (got %d and "+
			"%d)", o.warnUsed, o.critUsed)
	}
	return nil
}

// usageError gives a wrong command line the code that Nagios takes for UNKNOWN. The usual one would
// be CRITICAL.
func (o *options) usageError(err error) error {
	e := *exit.Classify(err)
	if o.format == formatNagios {
		e.Code = exit.Code(statusUnknown)
	}
	return &e
}

// runChecks checks all. The error is one of the command line.
func (o *options) runChecks(ctx context.Context, now time.Time) ([]result, error) {
	c, err := o.coordinators.FindOwner(ctx)
	if e, ok := errors.AsType[*exit.Error](err); ok && e.Code == exit.Unreachable {
		missing := result{Check: "owner", Status: statusCritical, Text: e.What}
		if reach.IsMismatch(err) {
			missing.Status = statusUnknown
		}
		return []result{missing}, nil
	}
	if err != nil {
		return nil, err
	}
	defer c.Close()
	found := o.evaluateMetrics(c.Addr, c.Metrics)
	report, err := c.Health(ctx)
	switch {
	case err != nil:
		return append(found, result{Check: string(health.HealthUnknown), Status: statusUnknown,
			Value: 1, Text: c.Addr + ": " + err.Error()}), nil
	case !report.IsDeciding():
		found[0].Status, found[0].Value = statusCritical, 0
		found[0].Text = "the coordinator at " + c.Addr + " decides no transactions"
	}
	return o.addIncidents(found, report), nil
}

// evaluateMetrics compares metrics with the limits.
func (o *options) evaluateMetrics(addr string, m scrape.Metrics) []result {
	found := []result{{Check: "owner", Value: 1, Text: "the coordinator at " + addr +
		" owns the log"}}
	room := result{Check: "log_room", Value: m.Sum("gavel_log_room"), Text: "the log has room"}
	if room.Value == 0 {
		room.Status, room.Text = statusCritical, "the log is full: new transactions are refused"
	}
	open := result{Check: "heuristic", Value: m.Sum("gavel_heuristic_open")}
	open.Text = fmt.Sprintf("transactions that need an operator: %v", open.Value)
	if open.Value > 0 {
		open.Status = statusCritical
	}
	found = append(found, room, open)
	lost := m.SumBy("gavel_resource_loss", "resource")
	for _, name := range sortedKeys(lost) {
		if lost[name] > 0 {
			found = append(found, result{Check: "loss", Resource: name, Value: 1,
				Status: statusCritical,
				Text:   "a failover of " + name + " has lost commits, or may have"})
		}
	}
	limits := m.SumBy("gavel_resource_prepared_limit", "resource")
	used := m.SumBy("gavel_resource_prepared", "resource")
	ages := m.SumBy("gavel_in_doubt_oldest_age_seconds", "resource")
	for name, count := range m.SumBy("gavel_overdue_branches", "resource") {
		if count == 0 && ages[name] >= 5 {
			ages[name] = 0 // The last listing is that old, and had only branches of normal traffic.
		}
	}
	up := m.SumBy("gavel_resource_up", "resource")
	for _, name := range sortedKeys(up) {
		alive := result{Check: "up", Resource: name, Value: up[name], Text: name + " answers"}
		if up[name] == 0 {
			alive.Status, alive.Text = statusCritical, name+" does not answer"
		}
		found = append(found, alive, applyThresholds(result{Check: "age", Resource: name, Unit: "s",
			Value: ages[name], Warn: o.warnAge.Seconds(), Crit: o.critAge.Seconds(),
			Text: fmt.Sprintf("the oldest prepared branch at %s is %v old", name,
				time.Duration(ages[name]*float64(time.Second)).Round(time.Second))}))
		if limits[name] > 0 {
			share := 100 * used[name] / limits[name]
			found = append(found, applyThresholds(result{Check: "used", Resource: name, Unit: "%",
				Value: share, Warn: float64(o.warnUsed), Crit: float64(o.critUsed),
				Text: fmt.Sprintf("%s uses %.0f%% of its prepared transactions", name, share)}))
		}
	}
	return found
}
