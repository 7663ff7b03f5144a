// Command shared measures coordinators that share a log in etcd: how fast the log is, what it adds
// to a transaction, and how soon another coordinator takes over.
//
//	go run ./benchmarks/shared -gavel bin/gavel -out build/bench/shared.md
//
// It starts two PostgreSQL servers, three members of etcd and three coordinators, all on this
// machine, and removes them at the end. Figures that are compared are measured in turn, round by
// round. It is a separate program because gavel must not link what it measures with.
//
// With -pglog the log is in a third PostgreSQL server, and applications embed the coordinators.
package main

import (
	"context"
	"io"
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

func main() {
	apphost.RunIfChild(setUpApp)
	section.Main(run)
}

// members is the number of coordinators, and also the number of etcd members.
const members = 3

// benchmark has several logs for the same two databases. The first installation provides the
// databases, and the servers of the logs.
type benchmark struct {
	section.Section
	kills, silences, takeovers, records int
}

// run leaves a figure out if its flag is 0.
func run(ctx context.Context, args []string, out io.Writer) error {
	var b benchmark
	fs := b.NewFlagSet("shared", 1500*time.Millisecond, out)
	isPglog := fs.Bool("pglog", false, "measure a log in PostgreSQL, and replicas")
	fs.IntVar(&b.kills, "kills", 50, "how often the owner of the log is killed")
	fs.IntVar(&b.silences, "silences", 10, "how often the owner of the log falls silent")
	fs.IntVar(&b.takeovers, "takeovers", 5, "how often the owner of a long log is killed")
	fs.IntVar(&b.records, "records", 1_000_000, "how many records a long log has")
	if err := fs.Parse(args); err != nil {
		return err
	}
	config := section.NewConfig(rig.BankA, rig.BankB)
	config.Log, config.PrivateEtcd = rig.LogInEtcd, &etcdhost.Config{Members: members}
	steps := []func(context.Context) error{b.writeEtcdHeading, b.measureAppends,
		b.measureAckLatency, b.measureFailovers, b.measureLongLog}
	if *isPglog {
		config.Log, config.PrivateEtcd, config.LogDatabase.Private = rig.LogInPostgres, nil, true
		steps = append(steps[:0], b.writePglogHeading, b.measureThroughput,
			b.measureReplicaTakeovers)
	}
	return b.Run(ctx, func(ctx context.Context) error {
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	}, config)
}

// addLog starts another installation on the first installation's databases and log servers.
func (b *benchmark) addLog(
	ctx context.Context, kind rig.LogKind, coordinators int,
) (*rig.Rig, error) {
	first := b.Rigs[0]
	config := rig.Config{Log: kind, Coordinators: coordinators, Etcd: first.Etcd,
		SeparateLog: true, Schema: []string{}}
	if kind == rig.LogInPostgres {
		config.LogDatabase = rig.DatabaseConfig{Server: first.LogDatabase.Server(), Socket: true}
	}
	for _, d := range first.Databases {
		config.Databases = append(config.Databases,
			rig.DatabaseConfig{Server: d.Server(), Database: d.Database, Socket: true})
	}
	return b.StartRig(ctx, config)
}

func median(all []float64) float64 { return bench.SpreadOf(all).Median }
