//go:build integration || soak

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/integration/crash"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// members is the number of coordinators, and that of etcd's members.
const members = 3

var shared struct {
	banks  [2]*pghost.Server
	hosts  []machine
	etcd   *etcdhost.Cluster
	nodes  []*node
	access string
}

// random chooses accounts, amounts and operations.
var random = testmain.NewRand()

// TestMain runs all in a separate network.
func TestMain(m *testing.M) {
	testmain.Run(m, testmain.Setup(func(*testmain.Shared) error { return isolate() }),
		testdb.QuietDriver(),
		testdb.Postgres(&shared.banks[0], pghost.Config{Name: "bank_a"}, crash.SchemaSQL()),
		testdb.Postgres(&shared.banks[1], pghost.Config{Name: "bank_b"}, crash.SchemaSQL()),
		testmain.Setup(open))
}

// open starts etcd and the coordinators.
func open(s *testmain.Shared) (err error) {
	gavel := os.Getenv(envGavel)
	s.Cleanup(func() error { return os.RemoveAll(filepath.Dir(gavel)) })
	shared.hosts, err = makeMachines("e1", "e2", "e3", "g1", "g2", "g3")
	if err != nil {
		return err
	}
	cfg := etcdhost.Config{Program: os.Getenv(envEtcd)}
	for _, m := range shared.hosts[:members] {
		cfg.Machines = append(cfg.Machines, etcdhost.Machine{IP: m.ip, Enter: m.enter()})
	}
	if shared.etcd, err = etcdhost.Start(s.Context(), cfg); err != nil {
		return err
	}
	s.Cleanup(func() error { return shared.etcd.Stop(s.Context()) })
	place := shared.etcd.URL("bank") + "?insecure=true"
	made, err := exec.Command(gavel, "log", "init", place).CombinedOutput()
	if err != nil {
		return fmt.Errorf("make the log: %w\n%s", err, made)
	}
	var addresses []string
	for _, m := range shared.hosts[members:] {
		dir, err := s.TempDir()
		if err != nil {
			return err
		}
		n := &node{machine: m, dir: dir, program: gavel, bank: "postgres", args: []string{"--data",
			place, "--witness", dir, "--grace", "500ms", "--sweep", "100ms"}}
		shared.nodes = append(shared.nodes, n)
		addresses = append(addresses, m.ip+":7440")
		s.Cleanup(func() error { n.proc.Kill(); return nil })
		if err := n.start(); err != nil {
			return err
		}
	}
	shared.access = strings.Join(addresses, ",")
	return nil
}

// node is a machine with a coordinator.
type node struct {
	machine
	dir     string
	program string
	// bank is the name of the database at both servers.
	bank string
	// args are what not every coordinator has.
	args []string
	proc *testproc.Process
}

func (n *node) logFile() string { return filepath.Join(n.dir, "log") }

func (n *node) start() (err error) {
	line := slices.Concat(n.enter(), []string{n.program, "coordinator", "--insecure", "--grpc",
		n.ip + ":7440", "--http", n.ip + ":7441", "--resource", "bank_a=env:BANK_A", "--resource",
		"bank_b=env:BANK_B", "--log-format", "json"}, n.args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), "BANK_A="+shared.banks[0].DSN(n.bank),
		"BANK_B="+shared.banks[1].DSN(n.bank))
	n.proc, err = testproc.Launch(cmd, n.logFile())
	return err
}

// asks says whether a probe of the coordinator succeeds.
func (n *node) asks(path string) bool {
	// A coordinator may be frozen or cut off.
	_, ok := n.get(path, time.Second)
	return ok
}

// get returns a page of the coordinator.
func (n *node) get(path string, limit time.Duration) (text string, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.ip+":7441"+path, nil)
	if err != nil {
		return "", false
	}
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", false
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err == nil && resp.StatusCode == http.StatusOK
}

// alarms are the lines of level ERROR in its server log.
func (n *node) alarms(t *testing.T) (found []string) {
	t.Helper()
	text, err := os.ReadFile(n.logFile())
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, `"level":"ERROR"`) || strings.Contains(line, "panic:") {
			found = append(found, n.name+": "+strings.TrimSpace(line))
		}
	}
	return found
}

// owner waits for the coordinator that owns the log.
func owner(t *testing.T) *node {
	t.Helper()
	var found *node
	testmain.Await(t, "a coordinator owns the log", func() bool {
		for _, n := range shared.nodes {
			if n.asks("/ownerz") {
				found = n
				return true
			}
		}
		return false
	})
	return found
}
