//go:build integration || soak

package system

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// command is one of the program's, as it lists them itself.
type command struct {
	// name is what stands after gavel, such as "tx ls".
	name string
	// flags are its flags, with what their help says.
	flags map[string]string
}

// has reports whether the command has a flag.
func (c command) has(flag string) bool { return c.flags[flag] != "" }

// serves reports whether the command runs until it is stopped, and prints its address.
func (c command) serves() bool { return c.has("grpc") && c.has("drain") }

// takesURL reports whether a flag of the command is a URL of a database.
func (c command) takesURL() bool {
	for flag, help := range c.flags {
		if isNamed(help) || strings.Contains(help, "`URL`") && flag != "replicas" {
			return true
		}
	}
	return false
}

// isNamed reports whether a flag with this help takes NAME=URL.
func isNamed(help string) bool {
	return strings.Contains(help, "URL is env:NAME") || strings.Contains(help, "role of URL")
}

// allCommands asks the program for its commands, as a shell does that completes them.
func allCommands(t *testing.T) (all []command) {
	t.Helper()
	var walk func(path []string)
	walk = func(path []string) {
		below := complete(t, append(slices.Clone(path), "")...)
		for name := range below {
			// These two are about the others.
			if name != "help" && name != "completion" {
				walk(append(slices.Clone(path), name))
			}
		}
		// init and status have subcommands, and also run without one.
		if name := strings.Join(path, " "); len(below) == 0 || name == "init" || name == "status" {
			all = append(all, command{name,
				complete(t, append(slices.Clone(path), "--")...)})
		}
	}
	walk(nil)
	slices.SortFunc(all, func(a, b command) int { return strings.Compare(a.name, b.name) })
	if len(all) < 20 {
		t.Fatalf("the program lists %d commands", len(all))
	}
	return all
}

// complete returns what can stand at the end of a command line, with its help. Flags come without
// their dashes.
func complete(t *testing.T, words ...string) map[string]string {
	t.Helper()
	out, err := newCommand(t, append([]string{"__complete"}, words...)...).Output()
	must(t, err)
	// The last line is for the shell.
	out = out[:bytes.LastIndex(out, []byte("\n:"))+1]
	found := map[string]string{}
	for line := range strings.Lines(string(out)) {
		word, help, _ := strings.Cut(strings.TrimSpace(line), "\t")
		found[strings.TrimPrefix(word, "--")] = help
	}
	delete(found, "")
	return found
}
