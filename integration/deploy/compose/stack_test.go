//go:build integration || soak

package compose

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// stack runs the services of a Compose file as processes, with their commands unchanged. Each
// service has its image's user, its volumes and a network namespace. The user's machine is another
// namespace, so no port of the real machine is used. This machine's programs replace the images.
type stack struct {
	*testing.T
	dir, path, gavel string
	project          *types.Project
	host             machine
	machines         map[string]machine
	running          map[string]*testproc.Process
	published        map[string]bool
}

// machine is a network namespace, which the process pid keeps alive.
type machine struct{ pid, ip string }

func (m machine) wrap(line ...string) []string {
	return append([]string{"nsenter", "--net", "--target", m.pid}, line...)
}

func newStack(t *testing.T) *stack {
	t.Helper()
	postgres, err := pghost.Find()
	if err != nil {
		t.Fatal(err)
	}
	s := &stack{T: t, dir: t.TempDir(), gavel: testdb.Gavel(t), machines: map[string]machine{},
		path:    "PATH=/opt/bin:" + postgres.BinDir + ":/usr/sbin:/usr/bin:/sbin:/bin",
		running: map[string]*testproc.Process{}, published: map[string]bool{}}
	s.run("mkdir", filepath.Join(s.dir, "root"))
	s.host = s.startMachine("192.0.2.1",
		"ip link add name eth0 address 02:00:00:00:00:01 type bridge")
	return s
}

// command does not inherit the environment, which could name other servers or a proxy.
func (s *stack) command(line ...string) *exec.Cmd {
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = []string{s.path}
	return cmd
}

func (s *stack) run(line ...string) string {
	s.Helper()
	return testproc.MustRun(s, s.command(line...))
}

func (s *stack) await(p *testproc.Process, what string, isReady func() bool) {
	s.Helper()
	if err := p.Await(what, isReady); err != nil {
		s.Fatal(err)
	}
}

func (s *stack) startMachine(ip, addLink string) machine {
	s.Helper()
	p := testproc.Start(s, s.command("unshare", "--net", "sh", "-ec", addLink+`
		ip address add `+ip+`/24 dev eth0; ip link set dev eth0 up; ip link set dev lo up
		echo connected; exec sleep infinity`))
	s.await(p, "eth0 is up", func() bool { return strings.Contains(p.Output(), "connected") })
	return machine{pid: strconv.Itoa(p.PID()), ip: ip}
}

func (s *stack) machineOf(service string) machine {
	s.Helper()
	if _, exists := s.machines[service]; !exists {
		n := strconv.Itoa(len(s.machines) + 2)
		s.machines[service] = s.startMachine("192.0.2."+n,
			"ip link add name eth0 type veth peer name port"+n+" netns "+s.host.pid)
		s.run(s.host.wrap("ip", "link", "set", "dev", "port"+n, "master", "eth0", "up")...)
	}
	return s.machines[service]
}

// writeHosts returns a hosts file with the services that share a network with c.
func (s *stack) writeHosts(c types.ServiceConfig) string {
	s.Helper()
	text := "127.0.0.1 localhost\n"
	for name, other := range s.project.Services {
		for network := range c.Networks {
			if _, isShared := other.Networks[network]; isShared {
				text += s.machineOf(name).ip + " " + name + "\n"
				break
			}
		}
	}
	path := filepath.Join(s.TempDir(), "hosts")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		s.Fatal(err)
	}
	return path
}

// enter returns the command line that runs line inside a service.
func (s *stack) enter(c types.ServiceConfig, line ...string) []string {
	s.Helper()
	access := map[bool]string{true: "ro", false: "rw"}
	user, mounts := "0:0", []string{s.writeHosts(c) + ":/etc/hosts:ro"}
	if isGavel(c) {
		user, mounts = "65532:65532", append(mounts, s.gavel+":/opt/bin/gavel:ro")
	} else if isDatabase(c) {
		user = "postgres:postgres"
	}
	for _, v := range c.Volumes {
		dir := filepath.Join(s.dir, "volumes", v.Source)
		s.run("mkdir", "-p", dir)
		if v.Target == memory(c) {
			s.run("chown", user, dir) // A volume gets the owner of the image's directory.
		}
		mounts = append(mounts, dir+":"+v.Target+":"+access[v.ReadOnly])
	}
	env := []string{"--", "env", "-i", s.path}
	for name, value := range c.Environment {
		env = append(env, name+"="+*value)
	}
	return slices.Concat(s.machineOf(c.Name).wrap("unshare", "--mount", "bash", "testdata/enter.sh",
		filepath.Join(s.dir, "root"), user, access[c.ReadOnly]), mounts, env, line)
}

// up is `docker compose up --wait`: running services stay, and all other services start again.
func (s *stack) up(file string) {
	s.Helper()
	var err error
	if s.project, err = loadIn(s.Context(), filepath.Dir(file), read(s.T, file), nil); err != nil {
		s.Fatal(err)
	}
	// ForEachService visits the dependencies of a service first.
	err = s.project.ForEachService(nil, func(name string, c *types.ServiceConfig) error {
		if s.running[name] == nil {
			s.start(*c)
		}
		return nil
	})
	if err != nil {
		s.Fatal(err)
	}
}

func (s *stack) start(c types.ServiceConfig) {
	s.Helper()
	entrypoint := c.Entrypoint
	if isGavel(c) {
		entrypoint = []string{"gavel"}
	} else if isDatabase(c) {
		entrypoint = []string{"bash", "-c",
			read(s.T, "integration/deploy/compose/testdata/postgres.sh"), "postgres.sh"}
	}
	line := s.enter(c, slices.Concat(entrypoint, c.Command)...)
	if runsOnce(c) {
		s.Logf("%s: %s", c.Name, s.run(line...))
		return
	}
	p, check := testproc.Start(s, s.command(line...)), s.enter(c, c.HealthCheck.Test[1:]...)
	s.running[c.Name] = p
	s.await(p, c.Name+" is healthy", func() bool { return s.command(check...).Run() == nil })
	for _, port := range c.Ports {
		s.publish(port, s.machineOf(c.Name))
	}
}

func (s *stack) publish(port types.ServicePortConfig, to machine) {
	s.Helper()
	if s.published[port.Published] {
		return
	}
	s.published[port.Published] = true
	p := testproc.Start(s, s.command(s.host.wrap("busybox", "nc", "-ll", "-p", port.Published,
		"-e", "busybox", "nc", to.ip, fmt.Sprint(port.Target))...))
	s.await(p, "port "+port.Published+" is published", func() bool {
		return s.run(s.host.wrap("ss", "-Hltn", "sport", ":"+port.Published)...) != ""
	})
}

// stop ends services and keeps their volumes. SIGINT is PostgreSQL's fast shutdown.
func (s *stack) stop(names ...string) {
	s.Helper()
	for _, name := range names {
		s.running[name].Terminate(s, syscall.SIGINT)
		delete(s.running, name)
	}
}

func (s *stack) down() {
	s.Helper()
	s.stop("coordinator")
	s.stop(slices.Sorted(maps.Keys(s.running))...)
}

// paste runs a script on the user's machine, and checks that its output has each of the texts.
func (s *stack) paste(script string, want ...string) string {
	s.Helper()
	s.Logf("$ %s", script)
	for name, c := range s.project.Services {
		if prefix := "docker compose exec -T " + name; strings.Contains(script, prefix) {
			script = strings.ReplaceAll(script, prefix, shell.Join(s.enter(c)...))
		}
	}
	out := s.run(s.host.wrap("bash", "-euc", script)...)
	s.Log(out)
	for _, text := range want {
		if !strings.Contains(out, text) {
			s.Fatalf("the output lacks %q", text)
		}
	}
	return out
}
