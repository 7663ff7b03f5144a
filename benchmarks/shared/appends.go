package main

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

const (
	// appenders write records of recordSize bytes, each the next one when the last is durable.
	appenders  = 64
	recordSize = 120
)

// measureAppends compares the log with etcd's benchmark tool, which puts values of the size of the
// log's frames one after the other.
func (b *benchmark) measureAppends(ctx context.Context) error {
	if b.Rounds == 0 {
		return nil
	}
	s, err := connectToLog(ctx, b.Rigs[0])
	if err != nil {
		return err
	}
	defer s.Close()
	program, err := testdb.EtcdBenchmark(ctx)
	if err != nil {
		return err
	}
	// The tool is fastest at the leader.
	leader, _, err := b.Rigs[0].FindEtcdLeader(ctx)
	if err != nil {
		return err
	}
	l, err := openLogWriter(ctx, s.Store, nil)
	if err != nil {
		return err
	}
	defer l.Close()
	var ratios, ours, frames, group []float64
	// Short rounds: what else the machine does must not meet one side alone.
	for range 4 * b.Rounds {
		got, err := l.runAppenders(b.Duration / 4)
		if err != nil {
			return err
		}
		size, perFrame := got.bytes/got.frames, float64(got.records)/float64(got.frames)
		puts, err := runEtcdBenchmark(ctx, program, leader, size, got.frames)
		if err != nil {
			return err
		}
		perSecond := float64(got.records) / got.took.Seconds()
		ratios = append(ratios, perSecond/(puts*perFrame))
		ours, frames = append(ours, perSecond), append(frames, puts)
		group = append(group, perFrame)
	}
	b.AddRow(fmt.Sprintf("records forced to the log by %d appenders, against sequential puts of "+
		"the same size by etcd's benchmark tool", appenders),
		section.FormatSpread(ratios, 2, "×"),
		fmt.Sprintf("%.0f records/s in groups of %.0f; the tool puts %.0f values/s",
			median(ours), median(group), median(frames)))
	return nil
}

// ratePattern is a line of the tool's report.
var ratePattern = regexp.MustCompile(`Requests/sec:\s+([0-9.]+)`)

// runEtcdBenchmark runs the tool: one client that puts n values.
func runEtcdBenchmark(ctx context.Context, program, leader string, size, n int) (float64, error) {
	out, err := exec.CommandContext(ctx, program, "put", "--endpoints", leader, "--clients", "1",
		"--conns", "1", "--key-size", "24", "--val-size", strconv.Itoa(size), "--sequential-keys",
		"--key-space-size", strconv.Itoa(n), "--total", strconv.Itoa(n)).CombinedOutput()
	found := ratePattern.FindSubmatch(out)
	if err != nil || found == nil {
		return 0, fmt.Errorf("etcd's benchmark tool: %w\n%s", err, out)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}

// logWriter is an open log with its appenders.
type logWriter struct {
	*etcdlog.Log
	mu      sync.Mutex
	changed *sync.Cond
	durable uint64
	failure error
	stats   appendStats
}

type appendStats struct {
	records, frames, bytes int
	took                   time.Duration
}

func openLogWriter(
	ctx context.Context, s etcdlog.Store, replay func(txlog.Entry) error,
) (_ *logWriter, err error) {
	l := &logWriter{}
	l.changed = sync.NewCond(&l.mu)
	l.Log, err = s.Open(ctx, txlog.Events{
		Replay:    replay,
		Persisted: func(p txlog.Persisted) { l.update(func() { l.durable = p.Index }) },
		Failed:    func(err error) { l.update(func() { l.failure = err }) },
		Synced: func(s txlog.Sync) {
			l.update(func() {
				l.stats.records += s.Records
				l.stats.bytes += s.Bytes
				l.stats.frames++
			})
		},
	})
	return l, err
}

func (l *logWriter) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	l.changed.Broadcast()
}

// appendAndWait appends records and returns when they are durable.
func (l *logWriter) appendAndWait(recs []txlog.Record) error {
	index, err := l.Append(recs, true)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.durable < index && l.failure == nil {
		l.changed.Wait()
	}
	return l.failure
}

// runAppenders has all appenders work for d.
func (l *logWriter) runAppenders(d time.Duration) (appendStats, error) {
	l.update(func() { l.stats = appendStats{} })
	begin := time.Now()
	var working errgroup.Group
	for range appenders {
		working.Go(func() (err error) {
			rec := []txlog.Record{{Type: 1, Data: make([]byte, recordSize)}}
			for more := true; more; more = err == nil && time.Since(begin) < d {
				err = l.appendAndWait(rec)
			}
			return err
		})
	}
	err := working.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stats.took = time.Since(begin)
	return l.stats, err
}
