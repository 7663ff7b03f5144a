//go:build integration || soak

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// network is what all machines are in. The test is one of them.
const network = "10.77.0."

// machine is a network namespace.
type machine struct {
	name string
	ip   string
}

// here is that of the test, whose device is the bridge.
func here() machine { return machine{ip: network + "1"} }

// enter is the command line that runs a program on the machine.
func (m machine) enter() []string {
	if m.name == "" {
		return nil
	}
	return []string{"ip", "netns", "exec", m.name}
}

// device is how the machine reaches the others.
func (m machine) device() string {
	if m.name == "" {
		return "bridge"
	}
	return "eth0"
}

// ip runs the program of this name on the machine.
func (m machine) run(args ...string) error {
	line := append([]string{"ip"}, args...)
	if m.name != "" {
		line = slices.Concat([]string{"ip", "-n", m.name}, args)
	}
	if out, err := exec.Command(line[0], line[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(line, " "), err, out)
	}
	return nil
}

// nobody is the hardware address that no machine has.
const nobody = "02:00:00:00:00:ff"

// cut has everything get lost that the machine sends to another one.
func (m machine) cut(to machine) error {
	return m.run("neigh", "replace", to.ip, "lladdr", nobody, "dev", m.device(), "nud",
		"permanent")
}

func (m machine) heal(to machine) error {
	return m.run("neigh", "del", to.ip, "dev", m.device())
}

// makeMachines connects new machines to the test's own.
func makeMachines(names ...string) ([]machine, error) {
	err := errors.Join(
		here().run("link", "add", "bridge", "type", "bridge"),
		here().run("addr", "add", here().ip+"/24", "dev", "bridge"),
		here().run("link", "set", "bridge", "up"))
	var all []machine
	for i, name := range names {
		m := machine{name: name, ip: fmt.Sprint(network, 11+i)}
		err = errors.Join(err, here().run("netns", "add", name),
			here().run("link", "add", "to-"+name, "type", "veth", "peer", "name", "eth0", "netns",
				name),
			here().run("link", "set", "to-"+name, "master", "bridge", "up"),
			m.run("addr", "add", m.ip+"/24", "dev", "eth0"),
			m.run("link", "set", "eth0", "up"), m.run("link", "set", "lo", "up"))
		all = append(all, m)
	}
	return all, err
}

// The environment of the test in its network.
const (
	envEtcd  = "GAVEL_CLUSTER_ETCD"
	envGavel = "GAVEL_CLUSTER_GAVEL"
)

// next is the version of another build, whose program has it at the end of its name.
const next = "-next"

// isolate builds the programs and starts the test again in a network without other machines, whose
// namespaces end with it. It returns only in that one, or with an error.
func isolate() error {
	if os.Getenv(envEtcd) != "" {
		return nil
	}
	etcd, err := testdb.EtcdProgram(context.Background())
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "gavel-cluster-")
	if err != nil {
		return err
	}
	for _, version := range []string{"", next} {
		build := exec.Command("go", "build", "-o", dir+"/gavel"+version, "-ldflags",
			"-s -w -X github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build.version="+
				version,
			"./cmd/gavel")
		build.Dir = "../.."
		if out, err := build.CombinedOutput(); err != nil {
			return fmt.Errorf("build gavel: %w\n%s", err, out)
		}
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	const begin = `mount -t tmpfs tmpfs /run/netns && ip link set lo up && exec "$@"`
	if err := os.MkdirAll("/run/netns", 0o755); err != nil {
		return fmt.Errorf("this test makes network namespaces: run it as root: %w", err)
	}
	line := append([]string{"unshare", "--net", "--mount", "sh", "-c", begin, "sh"}, os.Args...)
	return syscall.Exec(unshare, line,
		append(os.Environ(), envEtcd+"="+etcd, envGavel+"="+dir+"/gavel"))
}
