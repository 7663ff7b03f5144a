package coordinator

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// addHealthFacts adds what only this process knows to the facts of a verdict.
func (p *process) addHealthFacts(ctx context.Context, f *health.Facts) {
	f.Flags = p.databaseFlags
	f.Certificates = checkup.ReadCertificates(p.settings.TLS())
	f.Standbys, f.LostStandbys = len(p.listener.Peers().ListStandbys()), p.findLostStandbys()
	select {
	case <-p.draining:
		f.IsDraining = true
	default:
	}
	switch c := p.frontend.active.Load(); {
	case p.frontend.openErr != nil:
		f.Role, f.Log.Stopped = health.RoleNone, p.frontend.openErr.What
	case f.Role == health.RoleStandby && p.store != nil:
		p.addStandbyFacts(ctx, f)
	case f.Log.Full != "" && c != nil:
		f.Log.Full = p.describeFullLog(c)
	}
}

func (p *process) addStandbyFacts(ctx context.Context, f *health.Facts) {
	tip, err := p.store.Tip(ctx)
	switch {
	case err != nil:
		f.Log.Unreadable = err.Error()
	case !tip.Working:
		f.Log.Stopped = "the log has no owner that works, and this standby has not taken over yet"
	}
}

// databaseFlags returns the flags by which another command finds the same databases. A URL may hold
// a password, so only references to one are repeated.
func databaseFlags(set settings.Coordinator, file string) (flags []string) {
	if path, err := filepath.Abs(file); file != "" && err == nil {
		return []string{"--config", path}
	}
	for _, name := range slices.Sorted(maps.Keys(set.Resource)) {
		ref := set.Resource[name]
		if strings.HasPrefix(ref, "env:") || strings.HasPrefix(ref, "file:") {
			flags = append(flags, "--resource", name+"="+ref)
		}
	}
	return flags
}
