//go:build soak

package dev_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// owner returns the number of the coordinator that owns the log.
func (d *devProcess) owner() string {
	d.t.Helper()
	var owner string
	clitest.Eventually(d.t, "a coordinator owns the log", func() bool {
		for i, m := range regexp.MustCompile(`JSON (\S+)`).FindAllStringSubmatch(d.text, -1) {
			resp, err := http.Get(m[1] + "/ownerz")
			if err != nil {
				continue
			}
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				owner = fmt.Sprint(i + 1)
			}
		}
		return owner != ""
	})
	return owner
}

// TestOwnerIsKilledByItsKey, another coordinator takes over, and commits. So it is after the end of
// a member of etcd, and with the data of the last run.
func TestOwnerIsKilledByItsKey(t *testing.T) {
	program, err := testdb.EtcdProgram(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	onPath(t, program)
	data := filepath.Join(private(t), "data")
	user, terminal := clitest.OpenTerminal(t)
	d := newDev(t, "--nodes", "3", "--data", data)
	d.cmd.Stdin, d.cmd.Stdout = terminal, terminal
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	d.run(user)
	d.until("small transfers")
	shown := ""
	press := func(key, until string) string {
		t.Helper()
		if _, err := user.WriteString(key); err != nil {
			t.Fatal(err)
		}
		text := d.until(until)
		shown += text
		return text
	}
	owner := d.owner()
	want(t, press(owner, "  committed"), "kill -9      coordinator "+owner+", the owner of the log")
	if now := d.owner(); now == owner {
		t.Errorf("coordinator %s still owns the log", now)
	}
	want(t, sh(t, d.pasted()), "COMMITTED", "alice | 940", "bob | 1060")
	press(owner, "  started")
	want(t, press("4", "  committed"), "kill -9      member 4 of etcd")
	// The second key is pressed while the first one still has its effect.
	want(t, press("cq", "  recovered"), "alice has paid: 910", "bob has received it: 1090")
	sums := regexp.MustCompile(`\d+ \+ \d+ = (\d+)`).FindAllStringSubmatch(shown, -1)
	for _, sum := range sums {
		if sum[1] != "2000" {
			t.Errorf("the tills have %s", sum[0])
		}
	}
	if len(sums) == 0 {
		t.Errorf("it shows no balances:\n%s", shown)
	}
	if err := d.cmd.Wait(); err != nil {
		t.Error(err)
	}

	clitest.Run(t, "dev", "--data", data, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0").
		Want(t, exit.Refused, "belongs to gavel dev --nodes 3")
	d = start(t, "--nodes", "3", "--data", data)
	want(t, sh(t, d.pasted()), "COMMITTED", "alice | 880", "bob | 1120")
	if code := d.end(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
}
