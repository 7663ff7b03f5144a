package coordinator

import (
	"context"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
	"github.com/gavel-tx/gavel/txn"
)

// maxNamesInError bounds the names of resources in a refusal.
const maxNamesInError = 10

// checkConfigured rejects resources that are not configured, even if the log knows them: no process
// could finish their branches. It runs in the caller's goroutine because the search for a spelling
// suggestion is too slow for the loop.
func (c *Coordinator) checkConfigured(ctx context.Context, resources []string) error {
	for _, name := range resources {
		if c.registry.poolOf(name) == nil {
			return c.notConfiguredError(CallerOf(ctx), name)
		}
	}
	return nil
}

// notConfiguredError names only the resources that the caller may use or read.
func (c *Coordinator) notConfiguredError(caller Caller, name string) error {
	var names []string
	for _, r := range c.registry.resources() {
		if caller.MayUse == nil || caller.MayUse(r.Name) || caller.ReadsAll() {
			names = append(names, r.Name)
		}
	}
	text := fmt.Sprintf("resource %.80q is not configured", name)
	if len(name) <= txn.MaxResourceNameLen {
		if near := guess.Closest(name, names); near != "" {
			text += fmt.Sprintf(" (did you mean %q?)", near)
		}
	}
	if n := len(names); n > maxNamesInError {
		names = append(names[:maxNamesInError:maxNamesInError],
			fmt.Sprintf("and %d more", n-maxNamesInError))
	}
	if len(names) > 0 {
		text += "; the coordinator has " + strings.Join(names, ", ")
	}
	return txn.Refusef(txn.ReasonNoResource, "resources", "%s", text).At(name)
}
