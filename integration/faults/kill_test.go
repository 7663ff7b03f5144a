//go:build integration || soak

package faults_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// listKills returns a SIGKILL for each kind of process in the layout.
func (s *scenario) listKills() []fault {
	kills := []fault{
		{"coordinator", (*scenario).killCoordinator},
		{"database", (*scenario).killBackend},
		{"client", func(s *scenario) func() { return s.killProcess(s.client.Process) }},
	}
	return append(kills, map[string][]fault{
		sidecars: {
			{"sidecar", func(s *scenario) func() {
				return s.killProcess(s.pickPostgres().Sidecar)
			}},
		},
		ring: {
			{"mariadbd", (*scenario).killMariaDB},
			{"kv", func(s *scenario) func() { return s.killProcess(s.ring.kv) }},
			{"service", func(s *scenario) func() { return s.killProcess(s.ring.service) }},
		},
	}[s.layout.name]...)
}

// TestKillTable kills each victim at each step. A sample has a third of the cells.
func TestKillTable(t *testing.T) {
	runLayouts(t, bankLayouts, layout{isPrivate: true}, func(s *scenario) {
		s.runKillTable(3, map[string]int{inProcess: 4, sidecars: 3}[s.layout.name])
	})
}

// TestRealRing is the kill table of the ring. A sample has a sixth of the cells.
func TestRealRing(t *testing.T) {
	runLayouts(t, []string{ring}, layout{isPrivate: true}, func(s *scenario) {
		s.checkPatternCoverage(s.runKillTable(6, 3))
	})
}

func (s *scenario) runKillTable(sampleDivisor, fullRepeats int) (transfers []rig.Transfer) {
	type cell struct {
		step point.Step
		kill fault
	}
	var cells []cell
	filter := os.Getenv("GAVEL_CELL")
	for _, step := range point.Steps() {
		for _, kill := range s.listKills() {
			if strings.Contains(fmt.Sprintf("%s/%s/%s", s.layout.name, step, kill.name), filter) {
				cells = append(cells, cell{step, kill})
			}
		}
	}
	rounds := len(cells)
	if isFullRun() {
		rounds *= fullRepeats
	} else if filter == "" {
		rounds /= sampleDivisor
	}
	for _, c := range drawEvenly(s.random, cells, rounds) {
		transfers = append(transfers, s.runRound(c.step, c.kill).Transfers...)
	}
	return transfers
}

// TestRealStorm kills processes at any moment, also while the last victim is still starting.
// Branches of other owners must survive it.
func TestRealStorm(t *testing.T) {
	options := layout{isPrivate: true, workload: workload.Config{IsStorm: true}}
	runLayouts(t, bankLayouts, options, func(s *scenario) {
		s.prepareDecoys()
		s.runStorm(7)
		s.checkDecoys()
	})
}

// TestRealRingStorm also covers a service whose journal is in its data file.
func TestRealRingStorm(t *testing.T) {
	options := layout{isPrivate: true, workload: workload.Config{HasOneFile: true}}
	runLayouts(t, []string{ring}, options, func(s *scenario) { s.runStorm(10) })
}

// runStorm reads outcomes during the kills, and checks that all answers are linearizable.
func (s *scenario) runStorm(kills int) {
	const killsPerRound, maxStepsBetweenKills, numbersPerClient = 5, 120, 10_000
	if isFullRun() {
		kills *= 20
	}
	victims := append(s.listKills(), fault{"postmaster", func(s *scenario) func() {
		return s.killPart(s.pickPostgres().Server())
	}})
	drawn := drawEvenly(s.random, victims, countFaults(s.t, max(kills, len(victims))))
	for round := range slices.Chunk(drawn, killsPerRound) {
		s.startRound()
		stopReads := s.startOutcomeReads()
		for i, kill := range round {
			moment := s.steps.hits.Load() + s.random.Int64N(maxStepsBetweenKills)
			s.await("further steps", func() bool { return s.steps.hits.Load() >= moment })
			s.t.Log("kill", kill.name)
			if kill.inject(s)(); kill.name == "client" {
				s.sendCommand("start", s.Ledger.First()+int64(i+1)*numbersPerClient)
			}
		}
		s.awaitCommits(3)
		commits := listCommitOperations(s.finishRound().Transfers)
		s.checkLinearizable(append(commits, stopReads()...))
	}
}

// killProcess returns a restart that does not wait, because the process may be held at a step.
func (s *scenario) killProcess(p *rig.Process) (restart func()) {
	s.steps.setDead(p.PID(), true)
	p.Kill()
	return func() {
		s.must(p.Launch())
		s.steps.setDead(p.PID(), false)
	}
}

func (s *scenario) killPart(p rig.Part) (restart func()) {
	p.Kill()
	return func() { s.must(p.Restart(s.ctx)) }
}

func (s *scenario) killCoordinator() (restart func()) {
	for id := range s.reminders {
		s.reminders[id]++
	}
	return s.killProcess(s.Coordinators[0])
}

func (s *scenario) killMariaDB() (restart func()) {
	server := s.Databases[workload.MariaDB].MariaDB
	server.Kill()
	return func() { s.must(server.Restart(s.ctx)) }
}

func (s *scenario) pickPostgres() *rig.Database {
	if s.ring != nil {
		return s.Databases[workload.PostgreSQL]
	}
	return pickOne(s.random, s.Databases)
}

// pickBackend prefers the coordinator's backends to the client's. The caller draws the random
// number once, so retries do not change the later faults of a seed.
func (s *scenario) pickBackend(conn *pgx.Conn, number int32) (pid int, err error) {
	err = conn.QueryRow(s.ctx, `SELECT pid FROM pg_stat_activity
		WHERE datname = current_database() AND usename IN ($1, $2)
		ORDER BY usename <> $1, hashint4(pid # $3) LIMIT 1`,
		rig.CoordinatorRole, rig.AppRole, number).Scan(&pid)
	return pid, err
}

// killBackend returns when the server has ended all sessions. The server then recovers.
func (s *scenario) killBackend() (heal func()) {
	d, number := s.pickPostgres(), s.random.Int32()
	s.retry(func() error {
		conn, err := pgx.Connect(s.ctx, d.AdminURL())
		if err != nil {
			return err
		}
		defer conn.Close(s.ctx)
		pid, err := s.pickBackend(conn, number)
		if err == nil {
			err = syscall.Kill(pid, syscall.SIGKILL)
		}
		if err != nil {
			return err
		}
		// A killed backend stays listed. If its row disappears, it had exited before the signal.
		s.await("the server to notice the kill", func() bool {
			err = conn.QueryRow(s.ctx, "SELECT FROM pg_stat_activity WHERE pid = $1", pid).Scan()
			return err != nil
		})
		if conn.IsClosed() {
			return nil
		}
		return err
	})
	return func() {}
}
