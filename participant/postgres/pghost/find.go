package pghost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// MinVersion is the oldest major version of PostgreSQL that gavel supports.
const MinVersion = 14

// ErrNoPostgres means that no supported PostgreSQL server binaries were found or could be
// installed. The wrapping error lists the searched directories.
var ErrNoPostgres = errors.New("pghost: no PostgreSQL server found on this host")

// Installation is a set of PostgreSQL server programs.
type Installation struct {
	// BinDir holds postgres, initdb and pg_controldata.
	BinDir string
	// Version is the full version, e.g. "15.18 (Debian 15.18-0+deb12u1)". Major would be 15.
	Version string
	Major   int
}

// binGlobs are the places where distributions keep the server programs off the PATH: Debian, Red
// Hat, SUSE, Alpine, source builds, Homebrew on both kinds of Mac, Postgres.app.
var binGlobs = [...]string{
	"/usr/lib/postgresql/*/bin",
	"/usr/pgsql-*/bin",
	"/usr/lib/postgresql*/bin",
	"/usr/libexec/postgresql*",
	"/usr/local/pgsql/bin",
	"/opt/homebrew/opt/postgresql@*/bin",
	"/usr/local/opt/postgresql@*/bin",
	"/Applications/Postgres.app/Contents/Versions/*/bin",
}

// Find locates the PostgreSQL server binaries. It prefers the PATH, and otherwise picks the newest
// version in the distributions' usual directories. The error wraps [ErrNoPostgres]. On Windows,
// Find always fails, and the error also wraps [errors.ErrUnsupported].
func Find() (Installation, error) {
	if runtime.GOOS == "windows" {
		return Installation{}, errWindows
	}
	return findInstallation(os.Getenv("PATH"), binGlobs[:])
}

var errWindows = fmt.Errorf("%w: %w: gavel cannot start PostgreSQL on Windows; connect to a "+
	"running server", ErrNoPostgres, errors.ErrUnsupported)

func findInstallation(path string, globs []string) (Installation, error) {
	var best Installation
	var tooOld error
	for _, dir := range filepath.SplitList(path) {
		inst, err := inspectBinDir(dir)
		if err == nil {
			return inst, nil
		}
		if errors.Is(err, ErrNoPostgres) {
			tooOld = err
		}
	}
	for _, glob := range globs {
		dirs, err := filepath.Glob(glob)
		if err != nil {
			return Installation{}, fmt.Errorf("pghost: pattern %q: %w", glob, err)
		}
		for _, dir := range dirs {
			inst, err := inspectBinDir(dir)
			switch {
			case err == nil && inst.Major > best.Major:
				best = inst
			case errors.Is(err, ErrNoPostgres):
				tooOld = err
			}
		}
	}
	if best.Major == 0 && tooOld != nil {
		return best, tooOld
	}
	if best.Major == 0 {
		return best, fmt.Errorf("%w (version %d or newer; searched PATH and %s)",
			ErrNoPostgres, MinVersion, strings.Join(globs, ", "))
	}
	return best, nil
}

// inspectBinDir returns the installation in dir. A PATH directory often has symlinks to only some
// of the binaries, so it follows the postgres symlink to the real directory.
func inspectBinDir(dir string) (Installation, error) {
	server, err := filepath.EvalSymlinks(filepath.Join(dir, "postgres"))
	if err != nil {
		return Installation{}, err
	}
	inst := Installation{BinDir: filepath.Dir(server)}
	for _, program := range []string{"initdb", "pg_controldata"} {
		if _, err := exec.LookPath(inst.programPath(program)); err != nil {
			return Installation{}, err
		}
	}
	out, err := exec.Command(server, "--version").Output()
	if err != nil {
		return Installation{}, fmt.Errorf("pghost: %s --version: %w", server, err)
	}
	inst.Version = strings.TrimPrefix(strings.TrimSpace(string(out)), "postgres (PostgreSQL) ")
	if inst.Major = majorOf(inst.Version); inst.Major < MinVersion {
		return Installation{}, fmt.Errorf("%w that is of version %d or newer: %s is version %s",
			ErrNoPostgres, MinVersion, server, inst.Version)
	}
	return inst, nil
}

// majorOf reads the leading number of a version such as "15.18 (Debian …)" or "19devel"; 0 if there
// is none.
func majorOf(version string) int {
	digits := strings.IndexFunc(version, func(r rune) bool { return r < '0' || r > '9' })
	if digits < 0 {
		digits = len(version)
	}
	major, err := strconv.Atoi(version[:digits])
	if err != nil {
		return 0
	}
	return major
}

func (i Installation) programPath(name string) string { return filepath.Join(i.BinDir, name) }

// Ensure finds PostgreSQL, or installs it if possible (see [Install]), and writes progress to out.
// The error wraps [ErrNoPostgres] and includes instructions.
func Ensure(ctx context.Context, out io.Writer) (Installation, error) {
	inst, err := Find()
	if err == nil {
		return inst, nil
	}
	if err := Install(ctx, out); err != nil {
		return Installation{}, err
	}
	return Find()
}
