//go:build integration || soak

package dev_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/dev"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestKVPastedProgramMovesMoney, also after a kill of each process, and on the data of a killed
// run.
func TestKVPastedProgramMovesMoney(t *testing.T) {
	data := filepath.Join(private(t), "data")
	enterClone(t)
	d := start(t, "--kv", "--data", data)
	want(t, d.text, "bank_b       embedded key-value store", "(970 + 1030 = 2000)", "kvtx.New")
	want(t, sh(t, d.pasted()+d.pastedGo()), "alice has 940, bob has 1060")
	clitest.Run(t, "dev", "--kv", "--data", data, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0").
		Want(t, exit.Refused, "another gavel dev uses "+data)

	for _, p := range below(t, d.cmd.Process.Pid) {
		if err := syscall.Kill(p.pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		want(t, d.until(""), "was killed; it is back")
	}
	want(t, sh(t, d.pasted()+d.pastedGo()), "it is unchanged", "alice has 910, bob has 1090")

	d.end(syscall.SIGKILL)
	d = start(t, "--kv", "--data", data)
	want(t, sh(t, d.pasted()+d.pastedGo()), "alice has 880, bob has 1120")
	if code := d.end(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// TestKVRemovesOnlyAbandonedDirectories: that of a killed run goes, that of a running one stays.
func TestKVRemovesOnlyAbandonedDirectories(t *testing.T) {
	dir := private(t)
	wantDirs := func(n int) {
		t.Helper()
		if left, err := os.ReadDir(dir); err != nil || len(left) != n {
			t.Errorf("directories %v, want %d (%v)", left, n, err)
		}
	}
	running, killed := start(t, "--kv"), start(t, "--kv")
	started := below(t, killed.cmd.Process.Pid)
	killed.end(syscall.SIGKILL)
	awaitEnd(t, started)
	wantDirs(2)
	for i, d := range []*devProcess{start(t, "--kv"), running} {
		if code := d.end(os.Interrupt); code != 0 {
			t.Errorf("exit code %d", code)
		}
		wantDirs(1 - i)
	}
}

// TestKVReplacesMissingPostgres, says so, and prints no command that needs SQL or a clone.
func TestKVReplacesMissingPostgres(t *testing.T) {
	t.Chdir(private(t))
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	out, in := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		defer in.Close()
		ended <- dev.RunWithoutPostgres(ctx, streams(in), 1, "")
	}()
	defer func() {
		cancel()
		_, _ = io.Copy(io.Discard, out)
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	text := (&devProcess{t: t, lines: bufio.NewScanner(out)}).until("ready in")
	want(t, text, "PostgreSQL was not found", pghost.HowToInstall(), "(970 + 1030 = 2000)",
		"dev --kv --go prints", "needs a clone")
	for _, command := range []string{" exec ", "psql", "go -C"} {
		if strings.Contains(text, command) {
			t.Errorf("%q cannot work here:\n%s", command, text)
		}
	}
	resp, err := http.Get(regexp.MustCompile(`JSON (\S+)`).FindStringSubmatch(text)[1] +
		"/console/resources")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	want(t, string(page), "<html", "bank_a", "bank_b")
}

func streams(out io.Writer) ui.IO {
	return ui.IO{Out: out, Err: out, Getenv: os.Getenv, Now: time.Now}
}

// TestKVIsRefusedWherePostgresIsNeeded: for three nodes, and for the data of PostgreSQL.
func TestKVIsRefusedWherePostgresIsNeeded(t *testing.T) {
	data := t.TempDir()
	etcd := filepath.Join(t.TempDir(), "etcd")
	if err := errors.Join(os.MkdirAll(filepath.Join(data, "bank_a", "data"), 0o700),
		os.WriteFile(etcd, []byte("#!/bin/sh\necho 'etcd Version: 3.6.5'\n"), 0o700)); err != nil {
		t.Fatal(err)
	}
	onPath(t, etcd)
	clitest.Run(t, "dev", "--kv", "--nodes", "3").Want(t, exit.Usage, "--nodes 3 needs PostgreSQL")
	for _, c := range []struct {
		nodes      int
		data, says string
	}{
		{3, "", "gavel dev --nodes 3 needs PostgreSQL"},
		{1, data, "the data in " + data + " needs PostgreSQL"},
	} {
		err := dev.RunWithoutPostgres(t.Context(), streams(t.Output()), c.nodes, c.data)
		e, ok := errors.AsType[*exit.Error](err)
		if !ok || e.Code != exit.Unreachable {
			t.Fatalf("%+v: %v", c, err)
		}
		want(t, e.What+e.Do, c.says, pghost.HowToInstall())
	}
}
