package checkup

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/witnesses"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// CheckWitnesses compares a shared log with its witnesses, and writes to none of them. Unless
// isComplete is set, the settings may lack the coordinator's --witness or some of its resources.
// logFindings has the results of [CheckLog].
func CheckWitnesses(
	ctx context.Context, io ui.IO, set settings.Coordinator, opened []resource.Opened,
	isComplete bool, logFindings []Finding,
) []Finding {
	at, err := logstore.Parse(set.Data)
	if err != nil || !logstore.IsShared(at) || !isComplete && len(opened) == 0 {
		return nil
	}
	skipped := []Finding{Skip("log", "", "the log was not compared with its witnesses, because "+
		"it cannot be read")}
	if slices.ContainsFunc(logFindings, func(f Finding) bool { return f.isLogUnread }) {
		return skipped
	}
	store, err := place.Connect(ctx, io.Getenv, at)
	if err != nil {
		return skipped
	}
	defer store.Close()
	tip, err := store.Tip(ctx)
	if err != nil {
		return skipped
	}
	ctx, cancel := context.WithTimeout(ctx, 2*set.CallTimeout)
	defer cancel()
	err = askWitnesses(ctx, store, set.Witness, opened, tip.Fence)
	if objection, ok := errors.AsType[*witness.ObjectionError](err); ok {
		// The owner may have written to the witness since the log was read.
		switch now, tipErr := store.Tip(ctx); {
		case tipErr != nil:
			return skipped
		case objection.IsMetBy(now.Fence):
			err = nil
		}
	}
	if err != nil {
		f := witnessErrorFinding(set, err, isComplete)
		if errors.Is(err, witness.ErrNoWitness) {
			f.Fix = proposeWitness(ctx, opened, store.ServerID())
		}
		return []Finding{f}
	}
	return []Finding{listWitnesses(ctx, store.ServerID(), set.Witness, opened)}
}

func askWitnesses(
	ctx context.Context, store *logstore.Shared, dir string, opened []resource.Opened,
	end txn.Fence,
) error {
	group, err := witnesses.Open(witnesses.Config{Dir: dir, Resources: opened,
		LogServer: store.ServerID,
		Logger:    slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer group.Close()
	return group.AskAll(ctx, end)
}

func witnessErrorFinding(set settings.Coordinator, err error, isComplete bool) Finding {
	const subject = "log"
	_, isObjection := errors.AsType[*witness.ObjectionError](err)
	switch {
	case errors.Is(err, adoption.ErrReplaced):
		return Fail(subject, strings.Replace(adoption.ReplacedFix, "PLACE",
			exit.QuotePlace(set.Data), 1), "%v", err)
	case isObjection:
		return Fail(subject, "find the newest copy of the log; if that is lost, run: gavel log "+
			"adopt "+exit.QuotePlace(set.Data), "the log was set back: %v", err)
	case errors.Is(err, witness.ErrNoAnswer):
		return Warn(subject, "apply the resource's fix above; after a failover of the log's "+
			"database, the log waits for its answer", "%v", err)
	case errors.Is(err, witness.ErrNoWitness) && (set.AcceptNoWitness || !isComplete):
		return Warn(subject, "", "%v", err)
	}
	return FromError(subject, exit.WrapLogError(set.Data, err))
}

// listWitnesses names the witnesses that count, and warns if a takeover depends on one resource.
func listWitnesses(
	ctx context.Context, logServer uint64, dir string, opened []resource.Opened,
) Finding {
	var names []string
	var servers []uint64
	for _, o := range opened {
		w, ok := o.Manager.(participant.Witness)
		if !ok {
			continue
		}
		if seen, err := w.ReadWitness(ctx, 0); err == nil && seen.Identity.System != logServer {
			names, servers = append(names, o.Name), append(servers, seen.Identity.System)
		}
	}
	if dir != "" {
		names = append(names, dir)
	} else if len(slices.Compact(servers)) == 1 {
		return Warn("log", proposeWitness(ctx, opened, logServer, servers[0]), "only one server "+
			"has a witness (%s): while it is down, no coordinator takes the log over",
			strings.Join(names, ", "))
	}
	return OK("log", "no witness has seen more than the log has: %s", strings.Join(names, ", "))
}

// proposeWitness returns the fix that adds a witness outside the excluded servers.
func proposeWitness(ctx context.Context, opened []resource.Opened, excluded ...uint64) string {
	for _, o := range opened {
		describer, ok := o.Manager.(participant.Describer)
		if !ok || o.Kind != resource.KindPostgres || o.Target.ReadOnly {
			continue
		}
		// The resource's own finding reports an error of Describe.
		d, err := describer.Describe(ctx)
		if err == nil && !slices.Contains(excluded, d.Identity.System) {
			return shell.SetUp{Part: "witness", Resource: o.Name, Role: d.Owner.Finisher}.String()
		}
	}
	return "give the coordinator a directory as --witness, or a PostgreSQL resource on a further " +
		"server"
}
