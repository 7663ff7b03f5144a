package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/pause"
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
	// lockTimes has the cells of the report's last row.
	lockTimes []string
}

func (b *benchmark) measureMarkers(ctx context.Context) error {
	m := mixedRun{&comparison{benchmark: b, samples: map[cell][]sample{}},
		&comparison{benchmark: b, samples: map[cell][]sample{}}, nil}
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
	for _, c := range both {
		seconds, err := c.measureLockTime(ctx, c == m.markers)
		if err != nil {
			return "", err
		}
		m.lockTimes = append(m.lockTimes, fmt.Sprintf("%.1f s", seconds))
	}
	return version, nil
}

// outageRounds is the length of an outage, as a multiple of the duration of a round.
const outageRounds = 10

// measureLockTime returns how long an outage of the first server keeps a branch at PostgreSQL
// prepared, in seconds.
func (c *comparison) measureLockTime(ctx context.Context, hasMarkers bool) (float64, error) {
	r, err := c.StartRig(ctx, rig.Config{Coordinators: 1, Databases: mixedDatabases(hasMarkers)})
	if err != nil {
		return 0, err
	}
	conn, err := r.Dial()
	if err != nil {
		return 0, err
	}
	app := client.New(conn)
	if err := r.Transfer(ctx, app); err != nil {
		return 0, err
	}
	load := r.StartLoad(ctx, app, busy.callers)
	pause.For(ctx, c.Duration)
	server, ended := r.Databases[0].MariaDB, make(chan error, 1)
	server.Kill()
	go func() {
		pause.For(ctx, outageRounds*c.Duration)
		err := server.Restart(ctx)
		load.Stop()
		ended <- err
	}()
	longest, err := watchPrepared(ctx, r.Databases[1], ended)
	if err != nil {
		return 0, err
	}
	return longest, errors.Join(r.Audit(ctx, conn), r.Close(ctx))
}

// watchPrepared returns the highest age of a prepared branch, in seconds. It returns when ended has
// a value and no branch is prepared.
func watchPrepared(ctx context.Context, d *rig.Database, ended <-chan error) (float64, error) {
	var longest float64
	for hasEnded := false; pause.For(ctx, 50*time.Millisecond); {
		select {
		case err := <-ended:
			if hasEnded = true; err != nil {
				return 0, err
			}
		default:
		}
		age, err := rig.QueryValue[float64](ctx, d, "SELECT coalesce(extract(epoch FROM "+
			"clock_timestamp() - min(prepared)), 0)::float8 FROM pg_prepared_xacts")
		if longest = max(longest, age); err != nil || hasEnded && age == 0 {
			return longest, err
		}
	}
	return 0, context.Cause(ctx)
}

const markersHeading = `
## Markers against XA

A transfer updates a row at MariaDB or MySQL, and then a row at PostgreSQL. The first server has a
synced binary log. The lines and checks are those of the previous section.
` + "`make bench-markers`" + ` repeats the run.

The table has transfers per second and their ratios, as the median of %d rounds of %v.
**Below 1, markers are slower.**

`

const lockTimesHeading = `
The next table shows the longest time for which a branch at PostgreSQL stayed prepared, and so kept
its rows locked. %d Go callers were running, and the first server was killed once, for %v.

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
	fmt.Fprintf(c.Report, lockTimesHeading, busy.callers, outageRounds*c.Duration)
	c.addHeader("MariaDB, XA", "MariaDB, markers", "MySQL, XA", "MySQL, markers")
	c.AddRow(m.lockTimes...)
}
