//go:build integration || soak

package faults_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const envIsolated = "GAVEL_TEST_ISOLATED_NETWORK"

// isolateNetwork restarts the test binary in its own network, whose namespaces end with it. Without
// root it does nothing, and only the tests that call createHosts fail.
func isolateNetwork(s *testmain.Shared) error {
	if os.Getenv(envIsolated) != "" || os.Geteuid() != 0 {
		return nil
	}
	// Modules cannot be downloaded afterwards.
	_, etcdErr := testdb.EtcdProgram(s.Context())
	unshare, err := exec.LookPath("unshare")
	err = errors.Join(err, etcdErr, runCommand("go", "list", "-C", root, "-deps", "./cmd/gavel"),
		os.MkdirAll("/run/netns", 0o755))
	if err != nil {
		return err
	}
	const script = `mount -t tmpfs tmpfs /run/netns && ip link set lo up && exec "$@"`
	line := append([]string{"unshare", "--net", "--mount", "sh", "-c", script, "sh"}, os.Args...)
	return syscall.Exec(unshare, line, append(os.Environ(), envIsolated+"=1"))
}

// host is a network namespace. The test's own host has no namespace name.
type host struct{ namespace, ip, device string }

var lastSubnet atomic.Int32

// createHosts connects new hosts to the test's host by a bridge.
func createHosts(t *testing.T, count int) (local host, others []host) {
	if os.Getenv(envIsolated) == "" {
		t.Fatal("this test creates network namespaces: run it as root")
	}
	subnet := lastSubnet.Add(1)
	local = host{ip: fmt.Sprintf("10.77.%d.1", subnet), device: fmt.Sprint("bridge", subnet)}
	local.runIP(t, "link add %s up type bridge", local.device)
	local.runIP(t, "addr add %s/24 dev %s", local.ip, local.device)
	for i := range count {
		h := host{fmt.Sprintf("host%d-%d", subnet, i), fmt.Sprintf("10.77.%d.%d", subnet, 11+i),
			"eth0"}
		local.runIP(t, "netns add %s", h.namespace)
		local.runIP(t, "link add %[1]s type veth peer name eth0 netns %[1]s", h.namespace)
		local.runIP(t, "link set %s master %s up", h.namespace, local.device)
		h.runIP(t, "addr add %s/24 dev eth0", h.ip)
		h.runIP(t, "link set eth0 up")
		h.runIP(t, "link set lo up")
		others = append(others, h)
	}
	return local, others
}

func (h host) runIP(t *testing.T, format string, args ...any) {
	if h.namespace != "" {
		format = "-n " + h.namespace + " " + format
	}
	rig.Must(t, runCommand(strings.Fields("ip "+fmt.Sprintf(format, args...))...))
}

func (h host) commandPrefix() []string { return []string{"ip", "netns", "exec", h.namespace} }

// adopt makes a process run on the host. It must reach its databases by Unix sockets.
func (h host) adopt(p *rig.Process) {
	p.Wrapper, p.Args = h.commandPrefix(), append(p.Args, "--insecure")
	p.GRPC = strings.Replace(p.GRPC, "127.0.0.1", h.ip, 1)
	p.HTTP = strings.Replace(p.HTTP, "127.0.0.1", h.ip, 1)
}

// direction selects the packets that a partition drops.
type direction string

const (
	outbound direction = "outbound"
	inbound  direction = "inbound"
	bothWays direction = "both ways"
)

var directions = []direction{outbound, inbound, bothWays}

// cutFrom separates a host from the others. The senders get a hardware address that no host has, so
// packets are lost without an error.
func (h host) cutFrom(t *testing.T, d direction, others ...host) (heal func()) {
	var heals []func()
	drop := func(from, to host) {
		from.runIP(t, "neigh replace %s lladdr 02:00:00:00:00:ff dev %s nud permanent", to.ip,
			from.device)
		heals = append(heals, func() { from.runIP(t, "neigh del %s dev %s", to.ip, from.device) })
	}
	for _, other := range others {
		if other != h && d != inbound {
			drop(h, other)
		}
		if other != h && d != outbound {
			drop(other, h)
		}
	}
	return joinHeals(heals...)
}
