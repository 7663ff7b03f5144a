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
	// NewLog is the place of the log that replaces the point's log.
	NewLog string `json:"new_log"`
	// Commands create the new log, and roll back the prepared branches.
	Commands []string `json:"commands"`
	// Missing describes the values that the operator must add to the commands.
	Missing []string `json:"missing,omitempty"`
}

// planRestore returns the steps for a confirmed point. The point is valid without them, so a value
// that cannot be read is reported in Missing.
func (o *options) planRestore(
	ctx context.Context, io ui.IO, set settings.Coordinator, point RestorePoint,
) RestoreSteps {
	var steps RestoreSteps
	oldLog := o.coordinator.LogPlace(set)
	steps.chooseNewLog(io, oldLog, point.Name[strings.LastIndex(point.Name, "-")+1:])
	shared := append([]string{"--apply", "--data", steps.NewLog},
		steps.formatResourceFlags(set, o.refs, point.Servers)...)
	rebuild := []string{"gavel", "recover", "--rebuild", "--replaces", point.Log}
	if isLossless, err := readLossless(ctx, io, oldLog); err != nil {
		steps.Missing = append(steps.Missing, "Add --lossless to the first command if the old "+
			"log was declared lossless. The declaration could not be read: "+
			ui.SanitizeLine(err.Error()))
	} else if isLossless {
		rebuild = append(rebuild, "--lossless")
	}
	rollBack := []string{"gavel", "recover", "--roll-back", point.Log}
	steps.Commands = []string{ui.ShellJoin(append(rebuild, shared...)...),
		ui.ShellJoin(append(rollBack, shared...)...)}
	return steps
}

func (s *RestoreSteps) chooseNewLog(io ui.IO, oldLog, suffix string) {
	var err error
	s.NewLog, err = logstore.FormatRestoredPlace(oldLog, suffix, io.Getenv)
	switch {
	case oldLog == "" || err != nil:
		s.NewLog = "NEW_PLACE"
		s.Missing = append(s.Missing, "Replace NEW_PLACE with a new directory, with the old "+
			"log's PostgreSQL URL and another gavel_log=NAME, or with its etcd URL and another "+
			"name. Add --lossless to the first command if the old log was declared lossless.")
	case logstore.InPostgres(oldLog) && dsn.IsReference(oldLog):
		s.Missing = append(s.Missing, "If "+oldLog+" contains a password, add "+
			"password=env:VARIABLE to the URL of the new log.")
	}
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
	fmt.Fprintf(&text, "3. Create a new log, and roll back the prepared branches. If you have "+
		"restored to this point\n   before, change the name of the new log.\n     %s\n",
		strings.Join(point.Restore.Commands, "\n     "))
	for _, missing := range point.Restore.Missing {
		fmt.Fprintf(&text, "   %s\n", missing)
	}
	fmt.Fprintf(&text, "4. Change the settings file. Start the coordinators, then the "+
		"applications.\n     data: %s\n", point.Restore.NewLog)
	_, err := io.WriteString(out, text.String())
	return err
}
