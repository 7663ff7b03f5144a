package log

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

const acceptLong = `Resume a log in PostgreSQL that has stopped after a database failover,
pg_upgrade or a restore. Do this only if the new server has every commit of the old server. If a
decision was lost, some branches of a committed transaction would be rolled back. If you are not
sure, use gavel log adopt.

The command queries every witness, and refuses if a witness has recorded a later log position.
Witnesses can miss the last second, so they cannot prove that the log is complete. Pass the
coordinator's settings file, or the same flags. Use --without to skip a permanently lost
resource.

--lossless declares that future failovers lose no commits, and --lossless=false withdraws the
declaration. Both also work on a log that has not stopped.

The command writes an audit record to the log. A running coordinator therefore loses the log
briefly, as in a takeover.

` + placeHelp

// acceptOptions are the flags of gavel log accept.
type acceptOptions struct {
	set     settings.Coordinator
	without []string
	reason  string
	// hasDeclaration is set if --lossless was given, with either value.
	hasDeclaration, isLossless bool
}

func acceptCommand(io ui.IO) *cobra.Command {
	o := acceptOptions{set: settings.Defaults()}
	var file settings.File
	cmd := &cobra.Command{
		Use:   "accept PLACE [--config FILE | --resource NAME=URL ...]",
		Short: "Resume a log in PostgreSQL after a failover that lost no commits",
		Long:  acceptLong,
		Example: `  gavel log accept postgres://gavel@db/gavel --config /etc/gavel/coordinator.yaml
  gavel log accept env:LOG_URL --resource a=env:COORD_A --without b --reason "b is dissolved"
  gavel log accept env:LOG_URL --config /etc/gavel/coordinator.yaml --lossless`,
	}
	withPlaceOrFile(cmd, &file, "the log and its witnesses", func(
		ctx context.Context, at string, format ui.Format,
	) error {
		if !logstore.InPostgres(at) {
			return exit.Usagef("A copy of a log in a directory or in etcd must be adopted: gavel "+
				"log adopt.", "PLACE must be in PostgreSQL")
		}
		if file.Path != "" {
			fromFile, err := file.Load()
			if err != nil {
				return err
			}
			o.set.MergeFile(fromFile.Coordinator, cmd.Flags().Changed)
		}
		if err := settings.CheckResources(o.set.Resource); err != nil {
			return err
		}
		o.hasDeclaration = cmd.Flags().Changed("lossless")
		return o.run(input.WithOperator(ctx, o.reason), io, at, format)
	})
	fs := cmd.Flags()
	settings.AddResources(fs, o.set.Resource)
	settings.AddWitness(fs, &o.set.Witness)
	fs.StringSliceVar(&o.without, "without", nil, "skip resource `NAME`, which is permanently lost")
	settings.AddAcceptNoWitness(fs, &o.set.AcceptNoWitness)
	addLosslessFlag(cmd, &o.isLossless)
	fs.StringVar(&o.reason, "reason", "", "`TEXT` for the audit record: see gavel audit")
	o.set.Secure.AddFlags(fs)
	return cmd
}

// acceptResult is the answer. Its JSON is part of the contract.
type acceptResult struct {
	Dir string `json:"dir"`
	// Accepted is why the log had stopped, or empty.
	Accepted string `json:"accepted"`
	Lossless bool   `json:"lossless"`
	// Changed is false if there was nothing to do.
	Changed bool `json:"changed"`
}

func (o acceptOptions) run(ctx context.Context, io ui.IO, at string, format ui.Format) error {
	s, err := place.Connect(ctx, io.Getenv, at)
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err := s.Site(ctx, o.isLossless); err != nil {
		return exit.WrapLogError(at, err)
	}
	a := acceptance{acceptOptions: o, io: io, store: s, result: acceptResult{Dir: at}}
	err = a.applyChanges(ctx)
	if a.result.Changed && !a.mustNotWrite {
		// Also after an error, the part that was done belongs on record.
		if auditErr := appendAudit(ctx, s, a.auditEntry()); err == nil {
			err = auditErr
		}
	}
	if err != nil {
		return a.explainError(at, err)
	}
	if format == ui.JSON {
		return ui.WriteJSON(io.Out, a.result)
	}
	_, err = fmt.Fprint(io.Out, a.result.describe())
	return err
}

// acceptance is one run of the command.
type acceptance struct {
	acceptOptions
	io     ui.IO
	store  *logstore.Shared
	result acceptResult
	// wasLossless is the declaration before, and hasAsked is set once the witnesses have agreed.
	wasLossless, hasAsked bool
	// mustNotWrite is set if the log may have been set back. An entry would make it longer.
	mustNotWrite bool
}

// applyChanges accepts the server, and then changes the declaration.
func (a *acceptance) applyChanges(ctx context.Context) error {
	status, err := a.store.Status(ctx)
	if errors.Is(err, pglog.ErrNoTimeline) && a.isLossless {
		// Until it is declared, the log cannot be read, and no witness can be asked about it.
		if err := a.declare(ctx); err != nil {
			return err
		}
		err := a.checkUsable(ctx, true)
		a.mustNotWrite = err != nil
		return err
	}
	if err != nil {
		return err
	}
	a.wasLossless, a.result.Lossless = status.IsLossless, status.IsLossless
	mustDeclare := a.hasDeclaration && a.isLossless != status.IsLossless
	if status.Change != "" {
		err = a.acceptServer(ctx)
	} else {
		err = a.checkUsable(ctx, mustDeclare)
	}
	if err != nil || !mustDeclare {
		return err
	}
	return a.declare(ctx)
}

// acceptServer ends the stop, unless a witness objects.
func (a *acceptance) acceptServer(ctx context.Context) error {
	var end *txn.Fence
	switch tip, err := a.store.Tip(ctx); {
	case err == nil:
		end = &tip.Fence
	case !errors.Is(err, txlog.ErrNotALog): // A move may have been interrupted here.
		return err
	}
	// They are asked before the call, whose time limit is for the log's server alone.
	var verdict error
	if end != nil {
		verdict = a.askWitnesses(ctx, *end)
		if verdict != nil && !participant.IsOutdated(verdict) {
			return verdict
		}
	}
	return a.store.CallPostgres(ctx, func(ctx context.Context) (err error) {
		a.result.Accepted, err = a.store.Postgres.Accept(ctx,
			func(ctx context.Context, now txn.Fence) error {
				if end != nil && now == *end {
					return verdict
				}
				return a.askWitnesses(ctx, now)
			})
		a.result.Changed = a.result.Accepted != ""
		return err
	})
}

// checkUsable returns an error if a log that has not stopped cannot be opened either. Before the
// log is written, the witnesses are asked: the entry could hide that it was set back. An owner that
// works asks them each second, and writes to them, so they may be ahead of any reading.
func (a *acceptance) checkUsable(ctx context.Context, willWrite bool) error {
	info, err := a.store.Read(ctx, nil)
	if err == nil && info.Copy {
		err = a.store.ExplainCopy(ctx)
	}
	if err != nil || !willWrite {
		return err
	}
	tip, err := a.store.Tip(ctx)
	if err != nil || tip.Working || tip.Epoch == 0 {
		return err
	}
	return a.askWitnesses(ctx, tip.Fence)
}

func (a *acceptance) declare(ctx context.Context) error {
	err := a.store.CallPostgres(ctx, func(ctx context.Context) error {
		return a.store.Postgres.SetLossless(ctx, a.isLossless)
	})
	if err == nil {
		a.result.Lossless, a.result.Changed = a.isLossless, true
	}
	return err
}

// auditEntry has the action of a resource whose database was accepted, and names no resource.
func (a *acceptance) auditEntry() txn.AuditEntry {
	var before, after []string
	if a.result.Accepted != "" {
		before = append(before, "the log has stopped: "+a.result.Accepted)
		after = append(after, "the log goes on")
	}
	if a.result.Lossless != a.wasLossless {
		before = append(before, describeFailovers(a.wasLossless))
		after = append(after, describeFailovers(a.result.Lossless))
	}
	if a.hasAsked && len(a.without) > 0 {
		after = append(after, "not asked: "+strings.Join(a.without, ", "))
	}
	if a.hasAsked && a.set.AcceptNoWitness {
		after = append(after, "no witness was required")
	}
	return txn.AuditEntry{Action: txn.AuditAcceptIdentity, Before: strings.Join(before, "; "),
		After: strings.Join(after, "; ")}
}

func (a *acceptance) explainError(at string, err error) error {
	e := *exit.Classify(explainWriteError(at, err))
	if a.mustNotWrite {
		e.Data = "Failovers are now declared lossless. That is not on record, and the log is as " +
			"it was."
	} else if a.result.Changed {
		e.Data = "This is done, but may not be on record: " + a.auditEntry().After + "."
	}
	return &e
}

func (r acceptResult) describe() string {
	var text string
	switch {
	case r.Accepted != "":
		text = fmt.Sprintf("the log in %s goes on\nit had stopped: %s\nstart the coordinators "+
			"again\n", r.Dir, r.Accepted)
	case !r.Changed:
		text = fmt.Sprintf("the log in %s has not stopped; nothing was changed\n", r.Dir)
	}
	return text + explainFailovers(r.Lossless) + "\n"
}

func describeFailovers(isLossless bool) string {
	if isLossless {
		return "failovers are declared lossless"
	}
	return "failovers are not declared lossless"
}

// explainFailovers says what the declaration leads to.
func explainFailovers(isLossless bool) string {
	if isLossless {
		return describeFailovers(true) + ": the log goes on after each, unless a witness objects"
	}
	return describeFailovers(false) + ": the log stops after each, until gavel log accept or adopt"
}
