//go:build integration || soak

package system

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

const ownerParameter = "&gavel_owner_role=gavel_owner"

// startWithSecrets starts a serving command, whose output must have no password.
func startWithSecrets(t *testing.T, r *rig.Rig, args ...string) *rig.Process {
	t.Helper()
	p, err := r.NewServer(args[0], args...)
	must(t, err)
	must(t, p.Restart(t.Context()))
	t.Cleanup(func() {
		err := p.Stop(context.Background())
		wantNoSecret(t, p.Current().Output())
		testproc.CheckUniqueKeys(t, p.Current().Output())
		must(t, err)
	})
	return p
}

// awaitCheck waits until the line of /readyz that begins with prefix says something.
func awaitCheck(t *testing.T, s *rig.Process, prefix, says string) {
	t.Helper()
	testmain.Await(t, "/readyz says "+prefix+" "+says, func() bool {
		checks := s.Current().Get(t, "/readyz?verbose")
		wantNoSecret(t, checks)
		_, rest, ok := strings.Cut(checks, prefix)
		line, _, _ := strings.Cut(rest, "\n[")
		return ok && strings.Contains(line, says)
	})
}

// The password changes in the middle of a transaction, and the files follow later.
func TestBranchesAreFinishedWithTheNewPassword(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	gavel := newLogin(t, a, "IN ROLE gavel")
	sidecar := startWithSecrets(t, r, "participant", "--name", "b", "--data", t.TempDir(),
		"--postgres", gavel.url("", b)+ownerParameter+
			"&gavel_password_command=cat "+gavel.addFile(t, "%s"))
	c := startWithSecrets(t, r, "coordinator", "--data", r.Log, "--sweep", "100ms",
		"--resource", "a=file:"+gavel.addFile(t, gavel.url(":%s", a)+ownerParameter),
		"--resource", "b=grpc://"+sidecar.GRPC)
	awaitCheck(t, c, "[+]resource a", "")
	awaitCheck(t, c, "[+]resource b", "")
	app := client.New(dialCoordinator(t, c))

	written, rotated, done := make(chan error, 1), make(chan struct{}), make(chan error, 1)
	go func() {
		done <- app.InTx(t.Context(), func(ctx context.Context) error {
			err := errors.Join(a.Move(ctx, 1, 0, -1), b.Move(ctx, 1, 0, 1))
			written <- err
			select {
			case <-rotated:
			case <-ctx.Done():
			}
			return err
		}, client.Timeout(5*time.Minute))
	}()
	select {
	case err := <-written:
		must(t, err)
	case err := <-done:
		t.Fatal(err)
	}
	gavel.changePassword(t)
	close(rotated)
	testmain.Await(t, "both branches are prepared", func() bool {
		return countPrepared(t, a)+countPrepared(t, b) == 2
	})
	awaitCheck(t, c, "]resource a", "password authentication failed")
	awaitCheck(t, c, "]resource b", "password authentication failed")

	gavel.writeFiles(t)
	for _, bank := range r.Databases {
		testmain.Await(t, "the branch is committed with the new password", func() bool {
			return countTransfers(t, bank) == 1
		})
	}
	must(t, <-done)
}
