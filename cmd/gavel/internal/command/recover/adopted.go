package recover

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// resolveRollBackLogs returns the logs that --roll-back names. This log must have adopted them, and
// no coordinator may still work on them: clients may have received from it that a transaction is
// committed whose branches would be rolled back.
func (o options) resolveRollBackLogs(
	ctx context.Context, src logSource, resources []coordinator.Resource,
) ([]txn.LogID, error) {
	if len(o.rollBack) == 0 {
		return nil, nil
	}
	log, err := src.read(ctx)
	if err != nil {
		return nil, err
	}
	var known []string
	for _, a := range log.state.Adopted() {
		known = append(known, a.Log.String())
	}
	var logs []txn.LogID
	for _, text := range o.rollBack {
		id, err := txn.ParseLogID(text)
		if err != nil || !slices.Contains(known, id.String()) {
			return nil, exit.Usagef("Run gavel recover without --apply to see the id of the log.",
				"--roll-back must name a log that %s has adopted (got %.80q; adopted: %s)", o.place,
				text, cmp.Or(strings.Join(known, ", "), "none"))
		}
		logs = append(logs, id)
	}
	active, err := findActiveCoordinators(ctx, resources, logs)
	if err == nil && len(active) > 0 {
		err = activeCoordinatorError(active, "")
	}
	return logs, err
}

// isUndecided reports whether nothing tells how a branch of a replaced log ends.
func (b branchRow) isUndecided() bool {
	return b.Label == protocol.Label('Y').String() && !b.actionable
}

// printUndecided says how the branches are ended about which an adopted log had decided nothing.
func (r report) printUndecided(out io.Writer) {
	logs := map[string]map[string][]string{}
	count := map[string]int{}
	for _, b := range r.Rows {
		if !b.isUndecided() {
			continue
		}
		if logs[b.log] == nil {
			logs[b.log] = map[string][]string{}
		}
		at := logs[b.log]
		at[b.Transaction] = append(at[b.Transaction], b.Resource)
		count[b.log]++
	}
	for _, log := range slices.Sorted(maps.Keys(logs)) {
		fmt.Fprintf(out, "Undecided branches of log %s, which this one has replaced: %d. They "+
			"stay prepared and keep their locks:\n", log, count[log])
		ids := slices.Sorted(maps.Keys(logs[log]))
		for i, id := range ids {
			if i == maxUndecided {
				fmt.Fprintf(out, "  and %d transactions more, which -o json lists\n",
					len(logs[log])-i)
				break
			}
			fmt.Fprintf(out, "  %s at %s\n", id, strings.Join(logs[log][id], ", "))
		}
		fmt.Fprintf(out, "If you have restored all these databases to one restore point, none of "+
			"these transactions\nhad committed. Roll them back while no coordinator runs:\n"+
			"  gavel recover --data %s --apply --roll-back %s\n"+
			"In any other case, a client may have received \"committed\". Ask the clients, or "+
			"check whether\nthe databases have the changes of other branches. Then start the "+
			"coordinator, and end each\ntransaction. The command above rolls back all that "+
			"remain.\n"+
			"  gavel tx resolve %s --commit --dry-run  # or --abort\n", exit.QuotePlace(r.place),
			log, ids[0])
	}
}

// printAdvice says what to do about other branches that recovery leaves to an operator. The
// commands are for the first branch with one of the labels.
func (r report) printAdvice(out io.Writer) {
	for _, a := range []struct{ labels, do string }{
		{"I", "The log may be an older copy that lacks decisions. Look for a newer one before " +
			"you start a coordinator. If this is the newest, run gavel log adopt {log}, and end " +
			"these branches."},
		{"T", "Check the URL of the resource. If the database was replaced or restored on " +
			"purpose, repeat this with --apply --accept-identity {resource}. If it is gone for " +
			"good, end these branches."},
		{"IJLTX", "To end such a branch by hand, start the coordinator, and run gavel tx resolve " +
			"{transaction} --commit --dry-run, or --abort."},
	} {
		var found []string
		do := a.do
		for _, b := range r.Rows {
			if strings.Contains(a.labels, b.Label[1:]) && !slices.Contains(found, b.Label) {
				if found = append(found, b.Label); len(found) == 1 {
					do = strings.NewReplacer("{log}", exit.QuotePlace(r.place), "{resource}",
						b.Resource, "{transaction}", b.Transaction).Replace(do)
				}
			}
		}
		if len(found) > 0 {
			fmt.Fprintf(out, "%s: %s\n", strings.Join(found, ", "), do)
		}
	}
}

// maxUndecided bounds the undecided transactions of a log that are printed.
const maxUndecided = 50
