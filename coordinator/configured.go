package coordinator

import (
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
func (c *Coordinator) checkConfigured(resources []string) error {
	for _, name := range resources {
		if c.registry.poolOf(name) == nil {
			return c.notConfiguredError(name)
		}
	}
	return nil
}

func (c *Coordinator) notConfiguredError(name string) error {
	resources := c.registry.resources()
	names := make([]string, len(resources))
	for i, r := range resources {
		names[i] = r.Name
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
