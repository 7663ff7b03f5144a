package initialize

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// maxRoleLen is the longest name of a role in PostgreSQL, in bytes. The server cuts longer ones.
const maxRoleLen = 63

// readRequest combines flags, the settings file and answers. It calls no server.
func (s *setup) readRequest(ctx context.Context) error {
	if err := s.validateFlags(); err != nil {
		return err
	}
	if err := s.readDelegateFlags(); err != nil {
		return err
	}
	if err := s.loadSettings(); err != nil {
		return err
	}
	isInteractive := len(s.refs) == 0 && !s.hasFile && s.prompt != nil && !s.isRemoval
	if isInteractive {
		if err := s.prompt.askResources(ctx, s.src, s.refs); err != nil {
			return err
		}
	}
	if err := s.parseDatabases(); err != nil {
		return err
	}
	if s.isRemoval {
		return s.validateRemoval()
	}
	if len(s.databases) == 0 {
		return exit.Usagef("For example: gavel init --resource orders=env:ORDERS_ADMIN "+
			"--resource billing=env:BILLING_ADMIN --application app",
			"--resource must be given at least once")
	}
	if err := s.assignApplications(ctx); err != nil {
		return err
	}
	if isInteractive && s.delegate == "" {
		return s.askDelegate(ctx)
	}
	return s.checkDelegateName(s.delegate)
}

func (s *setup) validateFlags() error {
	switch {
	case s.timeout <= 0:
		return exit.Usagef("", "--timeout must be positive (got %v)", s.timeout)
	case s.file == "":
		return exit.Usagef("", "--config must name a file")
	case s.isLossless && !logstore.InPostgres(s.wanted.Data):
		return exit.Usagef("", "--lossless needs --data with a place in PostgreSQL")
	case len(s.hosts) > 0 && s.wanted.Insecure:
		return exit.Usagef("", "--host makes certificates, so it must stand without --insecure")
	}
	for flag, addr := range map[string]*string{"grpc": &s.wanted.GRPC, "http": &s.wanted.HTTP} {
		var err error
		if *addr, err = transport.ListenAddress(*addr); err != nil {
			return exit.Usagef("", "--%s: %v", flag, err)
		}
	}
	if err := checkRoleName("--role", s.role); err != nil {
		return err
	}
	return settings.CheckResources(s.refs)
}

// checkRoleName does not repeat the name, which may be a misplaced URL.
func checkRoleName(flag, name string) error {
	user, _, _ := strings.Cut(name, "@")
	if user == "" || len(user) > maxRoleLen || strings.Contains(name, "://") ||
		strings.ContainsFunc(name, unicode.IsControl) {
		return exit.Usagef("", "%s must be the name of a role, of 1 to %d bytes", flag, maxRoleLen)
	}
	return nil
}

// loadSettings fills s.set. All paths become absolute, so the file works in any directory.
func (s *setup) loadSettings() (err error) {
	w := &s.wanted
	paths := []*string{&s.file, &w.Folder, &w.Cert, &w.Key, &w.CA}
	if !logstore.IsShared(w.Data) {
		paths = append(paths, &w.Data)
	}
	for _, path := range paths {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	if _, err := os.Lstat(s.file); errors.Is(err, fs.ErrNotExist) {
		s.set = s.wanted
		return nil
	}
	if s.set, err = settings.Load(s.file); err != nil {
		return err
	}
	if s.hasFile = true; s.set.Data == "" {
		return exit.Usagef("Add the key data, or name another file.", "%s names no log", s.file)
	}
	// The secrets are next to the file, not next to a link to it.
	if s.file, err = filepath.EvalSymlinks(s.file); err != nil {
		return err
	}
	return cmp.Or(s.checkOwner(), s.checkFlagsAgree())
}

// checkOwner keeps root from making files that the coordinator's user cannot read.
func (s *setup) checkOwner() error {
	if !s.apply || os.Geteuid() != 0 {
		return nil
	}
	for _, path := range []string{s.file, s.set.Data} {
		// A shared log has no path.
		if info, err := os.Stat(path); err == nil && info.Sys().(*syscall.Stat_t).Uid != 0 {
			return exit.Usagef("Run this as that user, for example by sudo -u gavel.",
				"%s belongs to another user than root", path)
		}
	}
	return nil
}

// checkFlagsAgree refuses a flag that contradicts the settings file, whose values are never
// changed.
func (s *setup) checkFlagsAgree() error {
	valueOf := func(set settings.Coordinator, flag string) string {
		fs := pflag.NewFlagSet("", pflag.ContinueOnError)
		set.AddFlags(fs)
		return fs.Lookup(flag).Value.String()
	}
	for _, name := range []string{"data", "grpc", "http", "tls", "tls-cert", "tls-key", "tls-ca",
		"insecure"} {
		given, stored := valueOf(s.wanted, name), valueOf(s.set, name)
		if !s.flags.Changed(name) || given == stored ||
			name == "data" && s.isSameLogDatabase(given, stored) {
			continue
		}
		do := "Leave the flag out, or change the file yourself."
		if name == "data" {
			do = "Leave the flag out. `gavel log move` moves a log."
		}
		return exit.Usagef(do, "--%s differs from what %s has", name, s.file)
	}
	return nil
}

// parseDatabases takes the resources of the flags, or else the databases of the settings file.
func (s *setup) parseDatabases() error {
	refs, isFromFile := s.refs, len(s.refs) == 0
	if isFromFile {
		refs = s.set.Resource
	}
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		admin, err := resource.ResolveTarget(s.src, name, refs[name])
		if err != nil {
			return err
		}
		if !isDatabase(admin) && isFromFile {
			continue
		}
		if !isDatabase(admin) {
			return exit.Usagef("Set the databases up first, then add this resource to "+s.file+".",
				"resource %s is not a PostgreSQL, MariaDB or MySQL database that transactions "+
					"write to: %s", name, admin)
		}
		s.databases = append(s.databases, &database{name: name, adminRef: refs[name], admin: admin})
	}
	for _, d := range s.databases {
		if err := s.chooseAccount(d); err != nil {
			return err
		}
	}
	return nil
}

func isDatabase(t resource.Target) bool {
	return t.Kind == resource.KindMySQL || t.Kind == resource.KindPostgres && !t.ReadOnly
}

// assignApplications reads --application. A new resource needs one.
func (s *setup) assignApplications(ctx context.Context) error {
	for _, text := range s.applications {
		name, role, isForOne := strings.Cut(text, "=")
		if !isForOne {
			role = text
		}
		if err := checkRoleName("--application", role); err != nil {
			return err
		}
		isUsed := false
		for _, d := range s.databases {
			if !isForOne || d.name == name {
				d.applications, isUsed = append(d.applications, role), true
			}
		}
		if !isUsed {
			return exit.Usagef("For example: --application orders=app",
				"the NAME of --application NAME=ROLE must be that of a --resource")
		}
	}
	last := ""
	for _, d := range s.databases {
		if len(d.applications) > 0 || d.source == fromSettings {
			continue
		}
		if s.prompt == nil {
			return exit.Usagef("Give --application with the role that your application connects "+
				"as.", "resource %s has no --application", d.name)
		}
		var err error
		if last, err = s.prompt.askApplication(ctx, d.name, last); err != nil {
			return err
		}
		d.applications = []string{last}
	}
	return nil
}
