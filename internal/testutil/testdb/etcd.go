package testdb

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// EtcdReleases are the releases that are tested besides that of etcd.mod: the oldest, the newest of
// each line, and 3.6.5, which reports no default quota and tells its status to root alone. Each has
// a module file in the folder etcd.
func EtcdReleases() []string {
	return []string{"v3.5.14", "v3.5.37", "v3.6.5", "v3.6.18", "v3.7.5"}
}

// EtcdRelease is [EtcdProgram] for one of [EtcdReleases].
func EtcdRelease(ctx context.Context, release string) (string, error) {
	return etcdTool(ctx, filepath.Join("etcd", release+".mod"), "server")
}

// EtcdProgram builds etcd, unless Go's cache has it, and returns the path of the program.
func EtcdProgram(ctx context.Context) (string, error) { return etcdTool(ctx, "etcd.mod", "server") }

// EtcdBenchmark does the same with etcd's benchmark tool.
func EtcdBenchmark(ctx context.Context) (string, error) {
	return etcdTool(ctx, "etcd.mod", "benchmark")
}

func etcdTool(ctx context.Context, modfile, name string) (string, error) {
	root, err := testmain.Root()
	if err != nil {
		return "", err
	}
	return run(ctx, "go", "tool", "-C", root, "-n",
		"-modfile="+filepath.Join(root, "internal/testutil/testdb", modfile), name)
}

// run returns the last line that a program prints.
func run(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", fmt.Errorf("%s %s: %w\n%s", program, args[0], err, failed.Stderr)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return lines[len(lines)-1], err
}

// Etcd starts a cluster of etcd that is stopped with the test. cfg.Program defaults to
// [EtcdProgram].
func Etcd(t testing.TB, cfg etcdhost.Config) *etcdhost.Cluster {
	t.Helper()
	if cfg.Program == "" {
		var err error
		if cfg.Program, err = EtcdProgram(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	c, err := etcdhost.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, c.Stop)
	return c
}
