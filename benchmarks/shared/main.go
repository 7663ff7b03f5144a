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
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func main() {
	apphost.RunIfChild(setUpApp)
	section.Main(run)
}

// members is the number of coordinators, and also the number of etcd members.
const members = 3

// rig has either etcd or logServer.
type rig struct {
	section.Section
	kills, silences, takeovers, records int

	etcd      *etcdhost.Cluster
	logServer *pghost.Server
}

// run leaves a figure out if its flag is 0.
func run(ctx context.Context, args []string, out io.Writer) error {
	var r rig
	fs := r.NewFlagSet("shared", 1500*time.Millisecond, out)
	isPglog := fs.Bool("pglog", false, "measure a log in PostgreSQL, and replicas")
	fs.IntVar(&r.kills, "kills", 50, "how often the owner of the log is killed")
	fs.IntVar(&r.silences, "silences", 10, "how often the owner of the log falls silent")
	fs.IntVar(&r.takeovers, "takeovers", 5, "how often the owner of a long log is killed")
	fs.IntVar(&r.records, "records", 1_000_000, "how many records a long log has")
	if err := fs.Parse(args); err != nil {
		return err
	}
	steps := []func(context.Context) error{r.startEtcd, r.measureAppends, r.measureAckLatency,
		r.measureFailovers, r.measureLongLog}
	if *isPglog {
		steps = append(steps[:0], r.startLogServer, r.measureThroughput, r.measureReplicaTakeovers)
	}
	return r.Run(ctx, 2, func(ctx context.Context) error {
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

func median(all []float64) float64 { return bench.SpreadOf(all).Median }
