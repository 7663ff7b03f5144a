package commands_test

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

func TestScreenFollowsTheCoordinatorUntilQ(t *testing.T) {
	t.Parallel()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
		"bank=kv:"+t.TempDir())
	user, program := clitest.OpenTerminal(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "status", "top", "--http", s.HTTP,
		"--every", "50ms",
		"--timeout", "1m")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = program, program, program
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	screen := bufio.NewScanner(user)
	readUntil := func(words string) {
		for screen.Scan() && !strings.Contains(screen.Text(), words) {
		}
	}
	readUntil("All is well.")
	s.Stop(t)
	readUntil("No coordinator answers")
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = io.Copy(io.Discard, user) }) // until program is closed
	defer wg.Wait()
	defer program.Close()
	if _, err := user.WriteString("q"); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	after, err := unix.IoctlGetTermios(int(program.Fd()), unix.TCGETS)
	if err != nil || after.Lflag&(unix.ICANON|unix.ECHO) != unix.ICANON|unix.ECHO {
		t.Errorf("the terminal is not as it was: %v", err)
	}
}
