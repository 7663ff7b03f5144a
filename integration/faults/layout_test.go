//go:build integration || soak

package faults_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// The layouts with one coordinator and a client process.
const (
	inProcess = "in-process"
	sidecars  = "sidecars"
	ring      = "ring"
	withoutXA = "delegate"
	chosen    = "chosen"
)

var bankLayouts = []string{inProcess, sidecars}

type layout struct {
	name string
	// isPrivate is needed by faults of database servers.
	isPrivate bool
	// hasProxies applies to the databases, and hasRelays to the sidecars.
	hasProxies, hasRelays bool
	// hasSlots applies to a chosen delegate.
	hasSlots bool
	// standby applies to the first database.
	standby rig.StandbyKind
	// sidecarHost runs the sidecars, if it is not nil.
	sidecarHost *host
	flags       []string
	workload    workload.Config
}

// runLayouts runs a test for each named layout, in parallel.
func runLayouts(t *testing.T, names []string, options layout, test func(*scenario)) {
	t.Parallel()
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := options
			l.name = name
			s := startLayout(t, l)
			test(s)
			s.auditAllRounds()
		})
	}
}

func (l layout) listDatabases() []rig.DatabaseConfig {
	d := rig.DatabaseConfig{Sidecar: l.name == sidecars, Proxy: l.hasProxies,
		Socket: l.sidecarHost != nil, Schema: []string{rig.Schema(), workload.CounterSchema}}
	if l.isPrivate {
		// By default, recovery first syncs each file separately.
		d.Settings = map[string]string{"recovery_init_sync_method": "syncfs", "autovacuum": "off",
			"shared_buffers": "16MB"}
	}
	if l.name == withoutXA {
		return []rig.DatabaseConfig{d, {Markers: true, Socket: true, Schema: rig.MariaDBSchema()}}
	}
	first := d
	if first.Standby = l.standby; l.name != ring {
		return []rig.DatabaseConfig{first, d}
	}
	d.Name, d.Schema[1] = workload.PostgreSQL.String(), workload.PostgresOverdraftCheck
	return []rig.DatabaseConfig{d, {Name: workload.MariaDB.String(), MariaDB: true, Private: true,
		Socket: true, Schema: append(rig.MariaDBSchema(), workload.MariaDBOverdraftCheck)}}
}

func startLayout(t *testing.T, l layout) *scenario {
	programs, err := buildPrograms()
	rig.Must(t, err)
	steps := startStepServer(t)
	s := newScenario(t, rig.Config{Gavel: filepath.Join(programs, "gavel"), FullSegments: true,
		Databases: l.listDatabases(),
		// Orphans are found soon. Safety does not depend on the grace period.
		Flags: append([]string{"--sweep", "40ms", "--grace", "40ms"}, l.flags...),
		Configure: func(p *rig.Process) {
			if p.Env = steps.env; l.sidecarHost != nil && p.Args[0] == "participant" {
				l.sidecarHost.adopt(p)
			}
		}})
	s.layout, s.steps = l, steps
	if l.name == inProcess {
		// Only a delegate needs gavel's tables, and an installation without init may lack them.
		s.must(s.Databases[1].Exec(s.ctx, "DROP SCHEMA gavel CASCADE"))
	}
	if l.name == chosen && l.hasSlots {
		s.must(s.Databases[0].Choose(s.ctx))
	} else if l.name == chosen {
		s.must(s.Databases[0].ChooseWithoutSlots(s.ctx))
	}
	p, err := s.NewCoordinator()
	s.must(err)
	s.layout.workload.Coordinator = p.GRPC
	s.layout.workload.Databases = []string{s.Databases[0].AppURL(), s.Databases[1].AppURL()}
	if d := s.Databases[1]; d.MariaDB != nil {
		s.layout.workload.Databases[1] = d.MariaDB.DSN(rig.AppRole, d.Database)
	}
	resources := s.Names()
	if l.name == ring {
		resources = append(resources, s.startRingResources()...)
	}
	if l.hasRelays {
		s.insertRelays()
	}
	s.must(p.Restart(s.ctx))
	s.startClient()
	s.Conn, err = s.Dial(workload.ShortPauses())
	s.must(err)
	s.must(rig.AwaitResources(s.ctx, s.Conn, resources...))
	return s
}

// newWorkloadProcess takes "client" or "service".
func (s *scenario) newWorkloadProcess(name string) *rig.Process {
	config, err := json.Marshal(s.layout.workload)
	s.must(err)
	p := s.NewProcess(name, filepath.Join(filepath.Dir(s.Gavel), "run"), name, string(config))
	p.Env = s.steps.env
	return p
}

// editSettings replaces a text in the coordinator's settings file.
func (s *scenario) editSettings(old, replacement string) {
	file := s.Coordinators[0].SettingsFile
	text, err := os.ReadFile(file)
	s.must(err)
	s.must(os.WriteFile(file, bytes.Replace(text, []byte(old), []byte(replacement), 1), 0o600))
}
