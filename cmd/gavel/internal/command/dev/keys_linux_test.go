//go:build integration || soak

package dev_test

import (
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// TestKeyCrashesTheCoordinator between its decision and the end of the transfer, and all of it is
// finished.
func TestKeyCrashesTheCoordinator(t *testing.T) {
	private(t)
	user, program := clitest.OpenTerminal(t)
	d := newDev(t)
	d.cmd.Stdin, d.cmd.Stdout = program, program
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	d.run(user)
	d.until("press c")
	if _, err := user.WriteString("c"); err != nil {
		t.Fatal(err)
	}
	want(t, d.until("  recovered"), "kill -9      bank_b", "kill -9      the coordinator",
		"alice has paid: 940; bob has not received it yet: 1030", "bob has received it: 1060")
	before, err := unix.IoctlGetTermios(int(program.Fd()), unix.TCGETS)
	if err != nil || before.Lflag&unix.ICANON != 0 {
		t.Errorf("keys wait for Enter: %v", err)
	}
	// Ctrl-C, as the terminal knows it.
	if _, err := user.WriteString("\x03"); err != nil {
		t.Fatal(err)
	}
	if err := d.cmd.Wait(); err != nil {
		t.Error(err)
	}
	after, err := unix.IoctlGetTermios(int(program.Fd()), unix.TCGETS)
	if err != nil || after.Lflag&(unix.ICANON|unix.ECHO) != unix.ICANON|unix.ECHO {
		t.Errorf("the terminal is not as it was: %v", err)
	}
}
