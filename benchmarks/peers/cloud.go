package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"github.com/gavel-tx/gavel/benchmarks/internal/slowdisk"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const (
	// syncDelay and the sync of a fast local disk add up to the 1.5 ms of a cloud volume.
	syncDelay     = 1400 * time.Microsecond
	zoneRoundTrip = 800 * time.Microsecond
)

var busyInZones = load{"32 callers, zones", busy.callers, 2}

// listDiskLoads returns the loads without relays, which would take much of the CPU time.
func listDiskLoads() []load { return []load{single, busy} }

func listZoneLoads() []load {
	return []load{{"1 caller, zones", 1, 2}, {"8 callers, zones", 8, 2}, busyInZones}
}

func listCloudLoads() []load { return slices.Concat(listDiskLoads(), listZoneLoads()) }

func listCloudLines() (lines []line) {
	for _, name := range []string{atomikos, narayanaJournal, javaJTA, goPlain, goGavel, goDecided} {
		lines = append(lines, line{name: name, loads: listCloudLoads()})
	}
	for _, name := range []string{javaGavel, pythonGavel, nodeGavel} {
		lines = append(lines, line{name: name, loads: listDiskLoads()})
	}
	return append(lines, listDelegateLines()...)
}

func listCloudComparisons() [][2]string {
	return [][2]string{{javaJTA, atomikos}, {javaJTA, narayanaJournal}, {goGavel, goPlain},
		{goDecided, goPlain}}
}

// cloudRun measures rates on a slow disk, first without and then with a delay between zones.
type cloudRun struct {
	*comparison
	disk *slowdisk.Disk
	// logSyncs has a cell of the report for each line that has a log.
	logSyncs map[string]string
	// walSyncMillis has the mean sync time that each server has measured.
	walSyncMillis [2]float64
}

func (b *benchmark) measureCloud(ctx context.Context, disk *slowdisk.Disk) error {
	c := cloudRun{comparison: b.newComparison(), disk: disk, logSyncs: map[string]string{}}
	return runSteps(ctx, c.verifyWALSyncs, c.startWorkers, c.warmUpOtherRuntimes,
		func(ctx context.Context) error { return c.warmUpLoads(ctx, busy) },
		c.verifyLogSyncs,
		func(ctx context.Context) error { return c.measureRounds(ctx, listDiskLoads()...) },
		func(ctx context.Context) error {
			return c.measureApart(ctx, zoneRoundTrip, listZoneLoads())
		},
		c.writeCloudReport)
}

// verifyLogSyncs fails if a manager's log avoids the delay. With one caller, decisions cannot share
// a sync.
func (c *cloudRun) verifyLogSyncs(ctx context.Context) error {
	for _, w := range c.workers {
		if w.name == goPlain {
			continue
		}
		pid := w.proc.PID()
		if w.usesGavel() {
			pid = c.findInstallation(w).coordinator.PID()
		}
		c.disk.TakeSyncs()
		s, err := c.runCounted(ctx, w, single, c.Duration)
		if err != nil {
			return err
		}
		syncs, err := c.takeSyncsOf(pid)
		if err != nil {
			return err
		}
		if syncs.Count < s.transfers {
			return fmt.Errorf("the log of %s must have at least %d delayed syncs (got %d)", w.name,
				s.transfers, syncs.Count)
		}
		count := float64(syncs.Count)
		c.logSyncs[w.name] = fmt.Sprintf("%.1f of %.2f ms", count/float64(s.transfers),
			1000*syncs.Delay.Seconds()/count)
	}
	return nil
}

func (c *cloudRun) takeSyncsOf(pid int) (sum slowdisk.Syncs, err error) {
	byThread := c.disk.TakeSyncs()
	threads, err := procfs.AllThreads(pid)
	for _, thread := range threads {
		sum = sum.Add(byThread[thread.PID])
	}
	return sum, err
}

// verifyWALSyncs fails if a server avoids the delay. It needs track_wal_io_timing.
func (c *cloudRun) verifyWALSyncs(ctx context.Context) error {
	for i, d := range c.rig.Databases {
		// These commits take over a second, after which a backend reports its statistics.
		commits := slices.Repeat([]string{"UPDATE acct SET bal = bal WHERE id = 0"}, 1000)
		if err := d.Exec(ctx, commits...); err != nil {
			return err
		}
		version, err := rig.QueryValue[int](ctx, d,
			"SELECT current_setting('server_version_num')::int")
		if err != nil {
			return err
		}
		query := "SELECT wal_sync_time / greatest(wal_sync, 1) FROM pg_stat_wal"
		if version >= 180000 {
			query = `SELECT sum(fsync_time) / greatest(sum(fsyncs), 1) FROM pg_stat_io
				WHERE object = 'wal' AND context = 'normal'`
		}
		if c.walSyncMillis[i], err = rig.QueryValue[float64](ctx, d, query); err != nil {
			return err
		}
		if c.walSyncMillis[i] < 1000*syncDelay.Seconds() {
			return fmt.Errorf("the mean WAL sync of %s must take at least %v (got %.2f ms)", d.Name,
				syncDelay, c.walSyncMillis[i])
		}
	}
	return nil
}

const cloudHeading = `
## On a cloud disk

These are the same transfers, but every sync is delayed by %v, as on a cloud volume. The two
servers measured %.2f and %.2f ms for a WAL sync with one caller. With "zones", the hosts
are also apart, with a measured round trip of %.2f ms. There were %d rounds of %v.

**go-plain** commits twice in a row with pgx, which is not atomic. **go-gavel-decided** uses
` + "`AckDecided`" + `, so it returns when the decision is durable.

`

const cloudCostsHeading = `
The next table has the delayed syncs of the manager's log per transfer, with one caller. CPU times
are per transfer, with 32 callers. If the machine is hardly idle, CPU time limits the rate. The
simulation of both delays also uses CPU time.

`

func (c *cloudRun) writeCloudReport(ctx context.Context) error {
	loads := listCloudLoads()
	fmt.Fprintf(c.Report, cloudHeading, syncDelay, c.walSyncMillis[0], c.walSyncMillis[1],
		1000*c.roundTrip.Seconds(), c.Rounds, c.Duration)
	c.addLoadHeader(loads)
	c.addRates(loads)
	c.addRatios(loads, append(listCloudComparisons(), listDelegateComparisons()...))
	fmt.Fprint(c.Report, cloudCostsHeading)
	c.addHeader("line", "log syncs", "application, µs", "coordinator, µs", "PostgreSQL, µs",
		"JIT", "idle", "idle, zones")
	for _, w := range c.workers {
		row := append([]string{w.name, c.logSyncs[w.name]}, c.formatCPU(w)...)
		for _, ld := range []load{busy, busyInZones} {
			idle := ""
			if total := c.sumSamples(w, ld); w.hasLoad(ld) {
				idle = fmt.Sprintf("%.0f%%", 100*total.idle/total.machine)
			}
			row = append(row, idle)
		}
		c.AddRow(row...)
	}
	return c.writeVersions(ctx)
}
