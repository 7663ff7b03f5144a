package pghost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// Install installs the distribution's PostgreSQL with apt, and writes apt's output to out.
//
// Debian's packages normally create a cluster and start it on port 5432. Only the binaries are
// needed, so Install disables that during the installation, and then restores the user's setting.
//
// The error wraps [ErrNoPostgres] if the host has no apt or the caller is not root.
func Install(ctx context.Context, out io.Writer) error {
	if runtime.GOOS == "windows" {
		return errWindows
	}
	if _, err := exec.LookPath("apt-get"); err != nil {
		return fmt.Errorf(
			"%w, and no apt-get to install it with: install PostgreSQL %d or newer and put "+
				"its bin directory on the PATH",
			ErrNoPostgres,
			MinVersion,
		)
	}
	if os.Geteuid() != 0 {
		return fmt.Errorf(
			"%w, and installing it needs root: run 'sudo apt-get install postgresql', or "+
				"put the bin directory of PostgreSQL %d or newer on the PATH",
			ErrNoPostgres,
			MinVersion,
		)
	}
	in := installer{conf: "/etc/postgresql-common/createcluster.conf", run: runApt(out)}
	return in.install(ctx)
}

// installer implements Install. Tests replace its configuration file and its apt command.
type installer struct {
	conf string
	run  func(ctx context.Context, args ...string) error
}

// install installs postgresql-common first, because that package owns createcluster.conf. Editing
// the file before then would make dpkg ask which version to keep.
func (in installer) install(ctx context.Context) (err error) {
	if err := in.run(ctx, "update"); err != nil {
		return err
	}
	err = in.run(ctx, "install", "-y", "--no-install-recommends", "postgresql-common")
	if err != nil {
		return err
	}
	restore, err := in.disableMainCluster()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restore()) }()
	return in.run(ctx, "install", "-y", "--no-install-recommends", "postgresql")
}

// disableMainCluster stops server packages from creating a cluster, until restore is called.
func (in installer) disableMainCluster() (restore func() error, err error) {
	before, err := os.ReadFile(in.conf)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return nil, fmt.Errorf("pghost: read %s: %w", in.conf, err)
	}
	if err := os.MkdirAll(filepath.Dir(in.conf), 0o755); err != nil {
		return nil, fmt.Errorf("pghost: make the directory of %s: %w", in.conf, err)
	}
	after := append(bytes.Clone(before), "\ncreate_main_cluster = false\n"...)
	if err := os.WriteFile(in.conf, after, 0o644); err != nil {
		return nil, fmt.Errorf("pghost: forbid a cluster in %s: %w", in.conf, err)
	}
	return func() error {
		if missing {
			return os.Remove(in.conf)
		}
		return os.WriteFile(in.conf, before, 0o644)
	}, nil
}

func runApt(out io.Writer) func(context.Context, ...string) error {
	return func(ctx context.Context, args ...string) error {
		cmd := exec.CommandContext(ctx, "apt-get", args...)
		cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "UCF_FORCE_CONFFOLD=1")
		cmd.Stdout, cmd.Stderr = out, out
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("pghost: apt-get %s: %w", args[0], err)
		}
		return nil
	}
}

// installers lists package managers with their commands for installing a server.
var installers = [...]struct{ program, command string }{
	{"apt-get", "apt-get update && apt-get install -y postgresql"},
	{"dnf", "dnf install -y postgresql-server"},
	{"zypper", "zypper install -y postgresql-server"},
	{"pacman", "pacman -S postgresql"},
	{"apk", "apk add postgresql"},
	{"brew", "brew install postgresql@17"},
}

// HowToInstall returns instructions for installing PostgreSQL on this host. They include the
// command if the host's package manager is known.
func HowToInstall() string {
	return howToInstall(func(program string) bool {
		_, err := exec.LookPath(program)
		return err == nil
	}, os.Geteuid() == 0)
}

func howToInstall(has func(program string) bool, root bool) string {
	otherwise := fmt.Sprintf("put the bin directory of PostgreSQL %d or newer on the PATH",
		MinVersion)
	for _, in := range installers {
		if !has(in.program) {
			continue
		}
		command := in.command
		if !root && in.program != "brew" {
			command = "sudo " + strings.ReplaceAll(command, "&& ", "&& sudo ")
		}
		return fmt.Sprintf("Install it (%s), or %s.", command, otherwise)
	}
	return "Install it, or " + otherwise + "."
}
