package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

func (p product) listMixedLoads() []load {
	return []load{{string(p) + ", " + single.title, single.callers, 2},
		{string(p) + ", " + busy.title, busy.callers, 2}}
}

func listMixedLoads() []load {
	return slices.Concat(mariaDB.listMixedLoads(), mySQL.listMixedLoads())
}

// mixedRun compares XA with markers. Each has its own servers and workers.
type mixedRun struct {
	xa, markers *comparison
}

// measureMarkers writes a section with rates, and a section with lock times.
func (b *benchmark) measureMarkers(ctx context.Context) error {
	if len(b.selectLines()) > 0 {
		if err := b.measureMixedRates(ctx); err != nil || !b.hasLockTimes() {
			return err
		}
		b.WriteConditions()
	}
	return b.measureLockTimes(ctx)
}

func (b *benchmark) hasLockTimes() bool { return b.isMarkers && b.only.MatchString(lockTimesName) }

func (b *benchmark) measureMixedRates(ctx context.Context) error {
	m := mixedRun{&comparison{benchmark: b, samples: map[cell][]sample{}},
		&comparison{benchmark: b, samples: map[cell][]sample{}}}
	for _, l := range b.selectLines() {
		l.loads = listMixedLoads()
		for _, c := range []*comparison{m.xa, m.markers} {
			if c == m.markers && !l.usesGavel() {
				continue
			}
			w, err := b.startWorker(ctx, l)
			if err != nil {
				return err
			}
			c.workers = append(c.workers, w)
		}
	}
	var servers []string
	for _, p := range []product{mariaDB, mySQL} {
		version, err := m.measureProduct(ctx, p)
		if err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
		servers = append(servers, string(p)+" "+version)
	}
	m.writeReport()
	return m.xa.writeServers(ctx, servers)
}

// mixedDatabases returns a server with a synced binary log, and a PostgreSQL server.
func mixedDatabases(hasMarkers bool) []rig.DatabaseConfig {
	return []rig.DatabaseConfig{{MariaDB: true, Markers: hasMarkers,
		Settings: map[string]string{"log-bin": "binlog", "sync-binlog": "1", "server-id": "7"}},
		{Settings: bench.ServerSettings(section.Clients + 3*busy.callers)}}
}

func (m *mixedRun) measureProduct(ctx context.Context, p product) (version string, err error) {
	both := []*comparison{m.xa, m.markers}
	for _, c := range both {
		databases := mixedDatabases(c == m.markers)
		databases[0].Schema, databases[1].Schema = p.formatSchema(), formatPostgresSchema()
		if version, err = c.moveTo(ctx, p, databases...); err != nil {
			return "", err
		}
		if err := c.warmUpLoads(ctx, p.listMixedLoads()...); err != nil {
			return "", err
		}
	}
	for range m.xa.Rounds {
		for _, ld := range p.listMixedLoads() {
			for _, c := range both {
				if err := c.measureRound(ctx, ld); err != nil {
					return "", err
				}
			}
		}
	}
	return version, nil
}

const markersHeading = `
## Markers against XA

A transfer updates a row at MariaDB or MySQL, with a synced binary log, and then a row at
PostgreSQL. There were %d rounds of %v. **Below 1, markers are slower.**

`

func (m *mixedRun) writeReport() {
	c, loads := m.xa, listMixedLoads()
	fmt.Fprintf(c.Report, markersHeading, c.Rounds, c.Duration)
	c.addLoadHeader(loads)
	c.addRates(loads)
	for _, w := range m.markers.workers {
		name := w.name + " with markers"
		for _, ld := range loads {
			c.samples[cell{name, ld}] = m.markers.samples[cell{w.name, ld}]
		}
		c.addRatios(loads, [][2]string{{name, w.name}, {name, atomikos}})
	}
}
