package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/witnesses"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// askWitnesses returns nil if every witness has answered, and none has seen more than end.
func (a *acceptance) askWitnesses(ctx context.Context, end txn.Fence) (err error) {
	refs, err := a.selectResources(ctx)
	if err != nil {
		return err
	}
	quiet := slog.New(slog.DiscardHandler)
	opened, err := resource.OpenAll(ctx, dsn.Source{Getenv: a.io.Getenv}, refs,
		resource.Options{TLS: a.set.TLS(), Insecure: a.set.Insecure, Logger: quiet})
	if err != nil {
		return err
	}
	defer func() { _ = resource.CloseAll(opened) }() // nothing depends on their connections
	group, err := witnesses.Open(witnesses.Config{Dir: a.set.Witness, Resources: opened,
		IsOptional: a.set.AcceptNoWitness, LogServer: a.store.Postgres.System, Logger: quiet})
	if err != nil {
		return err
	}
	defer group.Close()
	answers := []error{group.AskAll(ctx, end)}
	for _, o := range opened {
		answers = append(answers, a.askParticipant(ctx, o, end))
	}
	if i := slices.IndexFunc(answers, participant.IsOutdated); i >= 0 {
		return answers[i]
	}
	if err = cmp.Or(answers...); errors.Is(err, witness.ErrNoAnswer) {
		return &exit.Error{Code: exit.Unreachable, Err: err, What: err.Error(),
			Data: "Nothing was changed. That witness may have seen more of the log.",
			Do:   exit.NoAnswerFix + " If the resource is gone for good, add --without NAME."}
	}
	a.hasAsked = err == nil
	return err
}

// selectResources returns the resources to ask. It refuses if one that the log knows is left out by
// accident.
func (a *acceptance) selectResources(ctx context.Context) (map[string]string, error) {
	state, _, err := coordinator.ReadStateFrom(ctx, a.store)
	if err != nil {
		return nil, err
	}
	known := slices.Collect(maps.Keys(a.set.Resource))
	var missing []string
	for _, r := range state.Resources() {
		known = append(known, r.Name)
		_, isNamed := a.set.Resource[r.Name]
		if !isNamed && r.Kind != resource.KindMySQL && !slices.Contains(a.without, r.Name) {
			missing = append(missing, r.Name)
		}
	}
	refs := maps.Clone(a.set.Resource)
	for _, name := range a.without {
		if !slices.Contains(known, name) {
			return nil, exit.Usagef("", "--without must name a resource of the log (got %.80q)",
				name)
		}
		delete(refs, name)
	}
	if len(missing) > 0 {
		return nil, &exit.Error{Code: exit.Usage, Data: "Nothing was changed.",
			What: "every witness must be asked, but these resources of the log are not named: " +
				strings.Join(missing, ", "),
			Do: "Give --config FILE, or --resource NAME=URL for each. For one that is gone for " +
				"good, give --without NAME."}
	}
	return refs, nil
}

// askParticipant asks a sidecar or a service. It is no member of the group, but remembers how far
// the log had come at the coordinator's last call.
func (a *acceptance) askParticipant(ctx context.Context, o resource.Opened, end txn.Fence) error {
	greeter, ok := o.Manager.(participant.Greeter)
	if !ok || o.Kind != resource.KindGRPC || end.Epoch == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.set.CallTimeout)
	defer cancel()
	switch err := greeter.Hello(ctx, end); {
	case err == nil:
		return nil
	case participant.IsOutdated(err):
		return fmt.Errorf("resource %s: %w", o.Name, err)
	default:
		return fmt.Errorf("%w: %s: %w", witness.ErrNoAnswer, o.Name, err)
	}
}
