package settings

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
)

// DatabasesUse is the text for [File.AddFlag] of a command that calls [File.Databases].
const DatabasesUse = "the databases if --resource is not given"

// Databases returns the resources of a command that works on one kind of database: given, or else
// those of the file that suit it. It names the others on standard error, because one may be a
// sidecar whose database needs the command too.
func (f *File) Databases(
	io ui.IO, given map[string]string, kind string, suits func(resource.Target) bool,
) (map[string]string, error) {
	set, err := f.Load()
	if err != nil || len(given) > 0 || f.Path == "" {
		return given, err
	}
	refs := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(set.Resource)) {
		target, err := resource.ResolveTarget(dsn.Source{Getenv: io.Getenv}, name,
			set.Resource[name])
		if err != nil {
			return nil, err
		}
		if suits(target) {
			refs[name] = set.Resource[name]
			continue
		}
		fmt.Fprintf(io.Err, "resource %s is left out, because it is no %s: %s\n", name, kind,
			target)
	}
	if len(refs) == 0 {
		return nil, exit.Usagef("Give --resource NAME=URL for each database, also for one "+
			"that the coordinator reaches through a sidecar.", "%s names no %s", f.Path, kind)
	}
	return refs, nil
}

// RedactResources returns NAME=URL for each resource, ordered by name. The word URL replaces a URL
// that may contain a secret.
func RedactResources(refs map[string]string) []string { return resourceFlag(refs).RedactedArgs() }
