package initialize

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

const settingsHeader = "# Written by gavel init. Each key is a flag of gavel coordinator.\n"

var (
	// resourceKey matches the key of a block of resources, and the indent of its first entry.
	resourceKey = regexp.MustCompile(`(?m)^resource:[ \t]*(?:#.*)?\n(?:[ \t]*(?:#.*)?\n)*( *)`)
	// plainKey matches names that YAML takes for a text without quotes.
	plainKey = regexp.MustCompile(`^[a-z][a-z0-9_.-]{5,}$`)
)

// planSettings creates the settings file, or adds the new resources to it.
func (s *setup) planSettings() {
	sec := s.plan.addSection("settings", s.file)
	var names []string
	for _, d := range s.databases {
		if d.source != fromSettings {
			names = append(names, d.name)
			s.set.Resource[d.name] = d.ref
		}
	}
	switch list := strings.Join(names, ", "); {
	case !s.hasFile:
		sec.add("create", "the file, for a coordinator at "+s.set.GRPC+" with "+list,
			func(context.Context) error {
				return createFile(s.file, s.formatSettings(), s.checkSettings)
			})
	case len(names) > 0:
		sec.add("add", list+"; all other lines stay", s.extendSettings)
	default:
		sec.keep("the file")
	}
}

func (s *setup) formatSettings() string {
	text := settingsHeader
	for _, pair := range [][2]string{{"data", s.set.Data}, {"witness", s.set.Witness},
		{"grpc", s.set.GRPC}, {"http", s.set.HTTP}, {"tls", s.set.Folder}, {"tls-cert", s.set.Cert},
		{"tls-key", s.set.Key}, {"tls-ca", s.set.CA}} {
		if pair[1] != "" {
			text += fmt.Sprintf("%s: %q\n", pair[0], pair[1])
		}
	}
	if s.set.Insecure {
		text += "insecure: true\n"
	}
	return text + "silent-client: 5s\nresource:\n" + s.formatNewResources("  ")
}

func (s *setup) formatNewResources(indent string) (text string) {
	for _, d := range s.databases {
		if d.source == fromSettings {
			continue
		}
		key := d.name
		if !plainKey.MatchString(key) {
			key = strconv.Quote(key)
		}
		text += fmt.Sprintf("%s%s: %q\n", indent, key, d.ref)
	}
	return text
}

// checkSettings refuses a file that the coordinator would not read as it is meant.
func (s *setup) checkSettings(path string) error {
	set, err := settings.Load(path)
	if err != nil || set.Data != s.set.Data || set.Secure != s.set.Secure ||
		!maps.Equal(set.Resource, s.set.Resource) {
		if s.isRemoval {
			return &exit.Error{Code: exit.Failure, Err: err,
				What: s.file + " does not have one line for each resource",
				Do:   "Delete the resources from the file yourself, then run this again."}
		}
		return &exit.Error{Code: exit.Failure, Err: err,
			What: s.file + " cannot be written in a form that has these resources",
			Do: "Add them below its key resource yourself, then run this again:\n" +
				s.formatNewResources("")}
	}
	return nil
}

// extendSettings inserts lines, so comments and order stay. So do the file's owner and mode.
func (s *setup) extendSettings(context.Context) error {
	text, err := s.readSettings()
	if err != nil {
		return err
	}
	if at := resourceKey.FindStringSubmatchIndex(text); at == nil {
		text += "resource:\n" + s.formatNewResources("  ")
	} else {
		indent := strings.Repeat(" ", at[3]-at[2])
		if indent == "" {
			indent = "  "
		}
		text = text[:at[2]] + s.formatNewResources(indent) + text[at[2]:]
	}
	return publishFile(s.file, text, s.checkSettings, replaceKeepingAccess)
}

func (s *setup) readSettings() (string, error) {
	body, err := os.ReadFile(s.file)
	if err != nil {
		return "", err
	}
	text, err := usertext.DecodeText(body)
	return strings.TrimRight(text, "\n") + "\n", err
}

// shrinkSettings deletes the lines of the removed resources, and keeps all other lines.
func (s *setup) shrinkSettings(context.Context) error {
	text, err := s.readSettings()
	if err != nil {
		return err
	}
	if at := resourceKey.FindStringSubmatchIndex(text); at != nil {
		rest := text[at[2]:]
		for _, d := range s.databases {
			entry := regexp.MustCompile(`(?m)^ +["']?` + regexp.QuoteMeta(d.name) + `["']? *:.*\n`)
			if line := entry.FindStringIndex(rest); line != nil && d.source == fromSettings {
				rest = rest[:line[0]] + rest[line[1]:]
			}
		}
		text = text[:at[2]] + rest
	}
	return publishFile(s.file, text, s.checkSettings, replaceKeepingAccess)
}

func replaceKeepingAccess(temp, path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok {
		if err := os.Chown(temp, int(owner.Uid), int(owner.Gid)); err != nil {
			return err
		}
	}
	if err := os.Chmod(temp, info.Mode().Perm()); err != nil {
		return err
	}
	return os.Rename(temp, path)
}
