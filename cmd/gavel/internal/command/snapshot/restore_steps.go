package snapshot

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// statusTimeout bounds the read of the log's declaration about failovers.
const statusTimeout = 10 * time.Second

// RestoreSteps replace the log after a restore. They are printed with the point, because the old
// log and its declaration about failovers may be gone when the point is needed.
type RestoreSteps struct {
	// Commands are lines for one POSIX shell. They choose the place of a new log, create that log,
	// and roll back the prepared branches.
	Commands []string `json:"commands"`
	// Missing describes the values and permissions that the operator must add first.
	Missing []string `json:"missing,omitempty"`

	// isForReplicas is set if the coordinators are embedded, and so read no settings file.
	isForReplicas bool
}

// planRestore returns the steps for a confirmed point. The point is valid without them, so a value
// that cannot be read is reported in Missing.
func (o *options) planRestore(
	ctx context.Context, io ui.IO, set settings.Coordinator, point RestorePoint,
) RestoreSteps {
	steps := RestoreSteps{isForReplicas: o.coordinator.AsksReplicas()}
	oldLog := o.coordinator.LogPlace(set)
	newLog := steps.formatNewLog(io, oldLog, point.Name[strings.LastIndex(point.Name, "-")+1:])
	shared := ` --apply --data "$NEW_LOG" ` +
		ui.ShellJoin(steps.formatResourceFlags(set, o.refs, point.Servers)...)
	rebuild := []string{"gavel", "recover", "--rebuild", "--replaces", point.Log}
	if isLossless, err := readLossless(ctx, io, oldLog); err != nil {
		steps.Missing = append(steps.Missing, "Add --lossless to --rebuild if the old "+
			"log was declared lossless. The declaration could not be read: "+
			ui.SanitizeLine(err.Error()))
	} else if isLossless {
		rebuild = append(rebuild, "--lossless")
	}
	steps.Commands = []string{"NEW_LOG=" + newLog, strings.Join(rebuild, " ") + shared,
		"gavel recover --roll-back " + point.Log + shared}
	return steps
}

// formatNewLog returns a shell word for the new log's place. The word includes the time of the
// restore. A second restore to the point would otherwise reuse the first restore's log, which
// reports the undone transactions as committed.
func (s *RestoreSteps) formatNewLog(io ui.IO, oldLog, suffix string) string {
	at, err := logstore.FormatRestoredPlace(oldLog, suffix, io.Getenv)
	switch {
	case oldLog == "" || err != nil:
		s.Missing = append(s.Missing, "Replace NEW_PLACE with a new directory, with the old "+
			"log's PostgreSQL URL and another gavel_log=NAME, or with its etcd URL and another "+
			"name. Add --lossless to --rebuild if the old log was declared lossless.")
		return "NEW_PLACE"
	case logstore.InPostgres(oldLog) && hasSecret(io, oldLog):
		s.Missing = append(s.Missing, "NEW_LOG omits the secrets of "+oldLog+". Add them to its "+
			"URL, as in password=env:VARIABLE.")
	case logstore.InEtcd(oldLog):
		s.noteEtcdGrant(at, suffix)
	}
	before, after, _ := strings.Cut(at, suffix)
	word := ui.ShellJoin(before+suffix) + "-$(date +%s)"
	if after != "" {
		word += ui.ShellJoin(after)
	}
	return word
}

// hasSecret reports whether the URL of a log in PostgreSQL has a part that must not be printed.
func hasSecret(io ui.IO, at string) bool {
	text, err := dsn.Source{Getenv: io.Getenv}.Lookup(at)
	if err != nil {
		return true
	}
	u, err := dsn.ParseLogURL(text)
	return err != nil || u.CheckPrintable() != nil
}

// noteEtcdGrant adds the grant for a new log in etcd, if gavel logs in there. Its role may cover
// only the old log's prefix. The grant omits the suffix, so it also covers later restores.
func (s *RestoreSteps) noteEtcdGrant(at, suffix string) {
	u, err := dsn.Parse(at)
	if err != nil || u.User == "" && !u.Query().Has("cert") {
		return
	}
	prefix, _, _ := strings.Cut(u.Path, suffix)
	s.Missing = append(s.Missing, "If gavel's role in etcd covers only the old log, first run as "+
		"etcd's root: etcdctl role grant-permission ROLE --prefix readwrite /"+prefix)
}

// formatResourceFlags names only the resources that the point covers. --config would also roll
// back the branches at other resources, whose transactions may have committed.
func (s *RestoreSteps) formatResourceFlags(
	set settings.Coordinator, given map[string]string, servers []ServerPoint,
) (flags []string) {
	refs, hasSidecar := map[string]string{}, false
	for _, server := range servers {
		for _, name := range server.Resources {
			ref, isConfigured := set.Resource[name]
			if !isConfigured {
				ref = given[name]
			}
			refs[name], hasSidecar = ref, hasSidecar || ref != given[name]
		}
	}
	for _, arg := range settings.RedactResources(refs) {
		flags = append(flags, "--resource", arg)
		if name, isRedacted := strings.CutSuffix(arg, "=URL"); isRedacted {
			s.Missing = append(s.Missing, "Replace URL with the coordinator's URL of "+name+".")
		}
	}
	paths := map[string]string{"--witness": set.Witness}
	if hasSidecar {
		maps.Copy(paths, map[string]string{"--tls": set.Folder, "--tls-cert": set.Cert,
			"--tls-key": set.Key, "--tls-ca": set.CA})
	}
	for _, flag := range slices.Sorted(maps.Keys(paths)) {
		if paths[flag] != "" {
			flags = append(flags, flag, paths[flag])
		}
	}
	if hasSidecar && set.Insecure {
		flags = append(flags, "--insecure")
	}
	if set.AcceptNoWitness {
		flags = append(flags, "--accept-no-witness")
	}
	return flags
}

// readLossless reports whether the log is in PostgreSQL, and its failovers are declared lossless.
func readLossless(ctx context.Context, io ui.IO, at string) (bool, error) {
	if !logstore.InPostgres(at) {
		return false, nil
	}
	// The last attempt may have used up the command's timeout.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusTimeout)
	defer cancel()
	store, err := place.Connect(ctx, io.Getenv, at)
	if err != nil {
		return false, err
	}
	defer store.Close()
	status, err := store.Status(ctx)
	return status.IsLossless, err
}

func printRestoreSteps(out io.Writer, point RestorePoint) error {
	var text strings.Builder
	fmt.Fprintf(&text, "\nKeep this output. To restore to this point:\n"+
		"1. Stop the applications and all coordinators. Never start one on log %s again.\n"+
		"2. Restore these servers. A server that has only the log needs no restore.\n", point.Log)
	for _, s := range point.Servers {
		fmt.Fprintf(&text, "     # The server of %s\n     recovery_target_name = '%s'\n"+
			"     recovery_target_timeline = '%d'\n     recovery_target_action = 'promote'\n",
			strings.Join(s.Resources, ", "), point.Name, s.Timeline)
	}
	text.WriteString("3. Create a new log, and roll back the prepared branches. Work as the " +
		"coordinator's user.\n")
	for _, missing := range point.Restore.Missing {
		fmt.Fprintf(&text, "   %s\n", missing)
	}
	fmt.Fprintf(&text, "     %s\n", strings.Join(point.Restore.Commands, "\n     "))
	if point.Restore.isForReplicas {
		text.WriteString("4. Give every replica the new log's URL in replica.Config.Log, and use " +
			"it for --replicas. Then start the replicas.\n")
	} else {
		text.WriteString("4. Set data to the new log in the settings file. Start the " +
			"coordinators, then the applications.\n")
	}
	_, err := io.WriteString(out, text.String())
	return err
}
