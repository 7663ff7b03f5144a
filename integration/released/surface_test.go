//go:build integration || soak

package released

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestSurfaceStays: scripts, settings files and dashboards go on working. Each line of the text is
// a thing and its nature.
func TestSurfaceStays(t *testing.T) {
	listing("surface.txt", surface(t),
		plant("flag gavel log verify --gone = bool", "flag gavel log verify --gone is gone"),
		plant("setting grace = int", "setting grace was int, is time.Duration"),
		plant("json log fault.gone = string", "json log fault.gone is gone"),
		plant("json health Topic.dead = bool", "Topic.dead was bool, is int"),
		plant("metric gavel_messages_dead = counter", "was counter, is gauge {resource topic}"),
		plant("metric gavel_log_room = gauge {resource}", "was gauge {resource}, is gauge {}"),
	).check(t)
}

// plant adds a line at the beginning.
func plant(line, says string) planted {
	const first = "command gavel = a command\n"
	return planted{first, first + line + "\n", says}
}

func surface(t *testing.T) string {
	t.Helper()
	said := output(t, root, 0, gavel(t), "released")
	return sorted(strings.Join(sources(t), "") + said)
}

// sorted returns the lines of a text in order, each once.
func sorted(text string) string {
	lines := slices.Sorted(strings.Lines(text))
	return strings.Join(slices.Compact(lines), "")
}

// missing names each line of old that now has not, or has otherwise.
func missing(old, now string) []string {
	natures := map[string]string{}
	for line := range strings.Lines(now) {
		what, nature, _ := strings.Cut(strings.TrimSpace(line), " = ")
		natures[what] = nature
	}
	var all []string
	for line := range strings.Lines(old) {
		what, was, _ := strings.Cut(strings.TrimSpace(line), " = ")
		is, ok := natures[what]
		switch {
		case !ok:
			all = append(all, what+" is gone")
		case is != was:
			all = append(all, fmt.Sprintf("%s was %s, is %s", what, was, is))
		}
	}
	return all
}
