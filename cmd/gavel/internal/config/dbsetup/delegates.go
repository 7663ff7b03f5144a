package dbsetup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/participant"
)

// DelegatePrice says what an operator accepts by choosing a delegate, at any kind of server.
const DelegatePrice = `The price:
- While the delegate is down, the rows of its last transactions stay locked at other databases.
  There, strict and serializable transactions and restore points fail, even on unrelated rows.
- After an asynchronous failover, recent commits can be half lost without an alert.
- The delegate's changes are visible before those of the other databases.
- A commit has one more sync in sequence.
See "The price of a delegate" in docs/operations/setup.md.`

// RestartFix is the next step for a delegate that needs slots.
const RestartFix = "Set max_prepared_transactions to at least max_connections at that server, " +
	"standbys first. Restart it, take a new base backup, and run this again."

// Delegate is a resource that the operator has chosen as a delegate.
type Delegate struct {
	Name string
	// LacksSlots is set if its server cannot prepare transactions.
	LacksSlots bool
}

// DescribeConflict says why a delegate without slots must be the only delegate.
func (d Delegate) DescribeConflict(other string) string {
	return fmt.Sprintf("the server of the delegate %s has max_prepared_transactions = 0, so "+
		"transactions across %[1]s and a second delegate, %s, can fail", d.Name, other)
}

// AsDelegate reports whether the operator has chosen a resource as a delegate.
func AsDelegate(name string, d participant.Description) (Delegate, bool) {
	if !d.Delegate || !d.ShouldDelegate && d.Kind != resource.KindMySQL {
		return Delegate{}, false
	}
	return Delegate{Name: name, LacksSlots: d.Kind == resource.KindPostgres && d.Limit == 0}, true
}

// FindDelegates returns the delegates among some resources, sorted by name. It prints a warning for
// each resource that does not answer within the timeout, and leaves that resource out.
func FindDelegates(
	ctx context.Context, io ui.IO, set settings.Coordinator, refs map[string]string,
	timeout time.Duration,
) (found []Delegate) {
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		description, err := describeResource(ctx, io, set, name, refs[name], timeout)
		if err != nil {
			fmt.Fprintf(io.Err, "warning: %s was not checked for being a delegate: %s\n", name,
				exit.Classify(err).What)
		} else if d, ok := AsDelegate(name, description); ok {
			found = append(found, d)
		}
	}
	return found
}

func describeResource(
	ctx context.Context, io ui.IO, set settings.Coordinator, name, ref string,
	timeout time.Duration,
) (d participant.Description, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	opened, err := resource.OpenAll(ctx, dsn.Source{Getenv: io.Getenv},
		map[string]string{name: ref}, resource.Options{TLS: set.TLS(), Insecure: set.Insecure,
			ExperimentalMySQL: set.ExperimentalMySQL})
	if err != nil {
		return d, err
	}
	if describer, ok := opened[0].Manager.(participant.Describer); ok {
		d, err = describer.Describe(ctx)
	}
	return d, errors.Join(err, resource.CloseAll(opened))
}
