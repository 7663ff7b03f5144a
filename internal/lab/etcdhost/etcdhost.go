// Package etcdhost runs a cluster of etcd on loopback, for tests and demonstrations. Each member
// has a private directory and can be killed by itself.
package etcdhost

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
)

// Config configures a cluster.
type Config struct {
	// Program is the path of etcd. It has no default.
	Program string
	// Members is their number. Defaults to 1.
	Members int
	// Machines are where the members run, one for each. Defaults to this one, on loopback.
	Machines []Machine
	// Quota is what the database of a member may take, in bytes. Defaults to that of etcd.
	Quota int64
	// Flags are further arguments of each member. Defaults to none.
	Flags []string
	// Dir is where the members keep their data for the next cluster with this directory, which has
	// the same members at the same addresses. Defaults to temporary directories.
	Dir string
}

// Machine is another machine, or a network namespace that stands for one.
type Machine struct {
	// IP is its address.
	IP string
	// Enter is a command line that runs the program whose arguments follow on the machine.
	Enter []string
}

// Cluster is a running cluster. Stop it after use.
type Cluster struct {
	Members []*Member
	quota   int64
	program string
	flags   []string
}

// Member is one etcd process.
type Member struct {
	// Address is where it serves clients, as HOST:PORT.
	Address string

	cluster *Cluster
	host    dbserver.Server
	name    string
	peer    string
	enter   []string
}

// Start runs a new cluster, and returns when every member answers.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	c := &Cluster{quota: cfg.Quota, program: cfg.Program, flags: cfg.Flags}
	places, err := settle(ctx, cfg.Dir, max(1, cfg.Members, len(cfg.Machines)))
	if err != nil {
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	for i, p := range places {
		c.Members = append(c.Members, &Member{cluster: c, name: fmt.Sprintf("m%d", i+1),
			Address: p.Client, peer: p.Peer})
	}
	for i, m := range cfg.Machines {
		c.Members[i].enter = m.Enter
		c.Members[i].Address, c.Members[i].peer = m.IP+":2379", m.IP+":2380"
	}
	err = c.each(func(m *Member) error {
		// Asked to end, a leader tries for seconds to hand over to members that end too. etcd's
		// data needs no orderly end.
		kind := dbserver.Kind{Prefix: "gavel-etcd-", Users: []string{"root"}, PIDFile: "pid",
			Stop: syscall.SIGKILL, Orphan: syscall.SIGKILL}
		dir := ""
		if cfg.Dir != "" {
			dir = filepath.Join(cfg.Dir, m.name)
		}
		return m.host.Start(ctx, kind, dir, false, func() error { return m.launch(ctx) })
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start etcd: %w", err),
			c.Stop(context.WithoutCancel(ctx)))
	}
	return c, nil
}

// each calls f for all members at once: none serves alone.
func (c *Cluster) each(f func(*Member) error) error {
	errs := make([]error, len(c.Members))
	var all sync.WaitGroup
	for i, m := range c.Members {
		all.Go(func() { errs[i] = f(m) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Stop ends all members and removes their directories, unless Config has named one.
func (c *Cluster) Stop(ctx context.Context) error {
	return c.each(func(m *Member) error { return m.host.Stop(ctx) })
}

// URL names a log in this cluster, in the form that gavel's commands take.
func (c *Cluster) URL(log string) string {
	return "etcd://" + strings.Join(c.Addresses(), ",") + "/" + log
}

// Addresses are those of all members.
func (c *Cluster) Addresses() []string {
	var all []string
	for _, m := range c.Members {
		all = append(all, m.Address)
	}
	return all
}

// Name is that of the member in its cluster.
func (m *Member) Name() string { return m.name }

// PID is the id of the process, or 0 if none runs.
func (m *Member) PID() int { return m.host.PID() }

// Ended is closed when the process that was launched last has ended.
func (m *Member) Ended() <-chan struct{} { return m.host.Ended() }

// LogFile is where the member writes its log.
func (m *Member) LogFile() string { return m.host.LogFile() }

// Kill ends the process at once. Its data stays.
func (m *Member) Kill() { m.host.Kill() }

// Launch runs a killed member again, with the data that it has left. It returns when the member
// answers, for which most members must run.
func (m *Member) Launch(ctx context.Context) error {
	return m.host.Update(func() error { return m.launch(ctx) })
}

func (m *Member) launch(ctx context.Context) error {
	var peers []string
	for _, other := range m.cluster.Members {
		peers = append(peers, other.name+"=http://"+other.peer)
	}
	args := []string{
		"--name=" + m.name, "--data-dir=" + filepath.Join(m.host.Dir(), "data"),
		"--listen-client-urls=http://" + m.Address, "--advertise-client-urls=http://" + m.Address,
		"--listen-peer-urls=http://" + m.peer, "--initial-advertise-peer-urls=http://" + m.peer,
		"--initial-cluster=" + strings.Join(peers, ","),
		"--initial-cluster-token=" + m.cluster.token(),
	}
	if m.cluster.quota > 0 {
		args = append(args, fmt.Sprintf("--quota-backend-bytes=%d", m.cluster.quota))
	}
	line := slices.Concat(m.enter, []string{m.cluster.program}, args, m.cluster.flags)
	return m.host.Launch(ctx, line[0], line[1:], m.answers)
}

// token is that of no other cluster on this machine.
func (c *Cluster) token() string { return c.Members[0].peer }

// answers returns an error unless the member is healthy, which takes a leader.
func (m *Member) answers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.Address+"/health", nil)
	if err != nil {
		return err
	}
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the member answers %s", resp.Status)
	}
	return nil
}
