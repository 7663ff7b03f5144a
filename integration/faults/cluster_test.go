//go:build integration || soak

package faults_test

import (
	"slices"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const (
	// clusterSize is the number of coordinators, and of etcd's members.
	clusterSize    = 3
	clusterCallers = 8
)

// clusterHosts has the hosts of the layout cluster. No partition affects the databases.
type clusterHosts struct {
	local              host
	etcd, coordinators []host
}

func startCluster(t *testing.T) *scenario {
	t.Parallel()
	local, others := createHosts(t, 2*clusterSize)
	hosts := clusterHosts{local, others[:clusterSize], others[clusterSize:]}
	var etcd etcdhost.Config
	for _, h := range hosts.etcd {
		etcd.Machines = append(etcd.Machines, etcdhost.Machine{IP: h.ip, Enter: h.commandPrefix()})
	}
	free := hosts.coordinators
	s := newScenario(t, rig.Config{Log: rig.LogInEtcd, PrivateEtcd: &etcd,
		Databases:    []rig.DatabaseConfig{{Socket: true}, {Socket: true}},
		Coordinators: clusterSize, Flags: []string{"--grace", "500ms", "--sweep", "100ms"},
		Configure: func(p *rig.Process) {
			p.Args = append(p.Args, "--witness", t.TempDir())
			free[0].adopt(p)
			free = free[1:]
		}})
	s.hosts = hosts
	return s
}

var clusterFaults = []fault{
	{"the owner is killed", func(s *scenario) func() { return s.killPart(s.awaitOwner()) }},
	{"any coordinator is killed", func(s *scenario) func() {
		return s.killPart(pickOne(s.random, s.Coordinators))
	}},
	{"the owner is shut down", func(s *scenario) func() {
		owner := s.awaitOwner()
		s.must(owner.Stop(s.ctx))
		return func() { s.must(owner.Restart(s.ctx)) }
	}},
	{"the owner is paused", func(s *scenario) func() {
		return s.pauseProcess(s.awaitOwner().PID())
	}},
	{"a member of etcd is killed", func(s *scenario) func() {
		return s.killPart(rig.EtcdMember{Member: pickOne(s.random, s.Etcd.Members)})
	}},
	{"a member of etcd is paused", func(s *scenario) func() {
		return s.pauseProcess(pickOne(s.random, s.Etcd.Members).PID())
	}},
	{"a member of etcd is cut off", func(s *scenario) func() {
		member := pickOne(s.random, s.hosts.etcd)
		return member.cutFrom(s.t, pickOne(s.random, directions), s.hosts.etcd...)
	}},
	{"the owner is cut off from etcd", func(s *scenario) func() {
		return s.cutCoordinator(s.awaitOwner(), s.hosts.etcd...)
	}},
	{"the owner is cut off from all", func(s *scenario) func() {
		return s.cutCoordinator(s.awaitOwner(),
			slices.Concat(s.hosts.etcd, s.hosts.coordinators, []host{s.hosts.local})...)
	}},
	{"the owner is cut off from the callers", func(s *scenario) func() {
		return s.cutCoordinator(s.awaitOwner(), s.hosts.local)
	}},
}

func (s *scenario) awaitOwner() *rig.Process {
	owner, err := s.AwaitOwner(s.ctx)
	s.must(err)
	return owner
}

func (s *scenario) cutCoordinator(p *rig.Process, from ...host) (heal func()) {
	h := s.hosts.coordinators[slices.Index(s.Coordinators, p)]
	return h.cutFrom(s.t, pickOne(s.random, directions), from...)
}

// runClusterFault lets a fault last for up to twice the owner's lease.
func (s *scenario) runClusterFault(f fault) {
	s.t.Log(f.name)
	heal := f.inject(s)
	pause.For(s.ctx, time.Duration(s.random.Int64N(int64(4*time.Second))))
	heal()
}

// runUnderLoad requires commits before and after the action, and returns the audited transfers.
func (s *scenario) runUnderLoad(action func()) []rig.Transfer {
	s.t.Helper()
	load := s.StartLoad(s.ctx, client.New(s.Conn), clusterCallers)
	s.awaitCommits(2 * clusterCallers)
	action()
	s.awaitCommits(2 * clusterCallers)
	load.Stop()
	transfers := s.Ledger.Transfers()
	s.must(s.Audit(s.ctx, s.Conn))
	return transfers
}

// TestFaults breaks the hosts and the network of a cluster. No transfer is lost or applied in part.
func TestFaults(t *testing.T) {
	s := startCluster(t)
	for _, f := range drawEvenly(s.random, clusterFaults, countFaults(t, len(clusterFaults))) {
		s.runUnderLoad(func() { s.runClusterFault(f) })
	}
}
