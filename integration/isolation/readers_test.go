//go:build integration || soak

package isolation_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
)

// readBoth reads a.x and b.x in a ReadTx, and adds it to the history.
func (p *play) readBoth(ctx context.Context, level client.Level) {
	record := cycles.Txn{Began: p.now.Add(1)}
	if err := p.client.ReadTx(ctx, func(ctx context.Context) error {
		if err := p.read("a.x")(ctx, &record); err != nil {
			return err
		}
		return p.read("b.x")(ctx, &record)
	}, p.dbs["a"], p.dbs["b"], level); err != nil {
		p.t.Error(err)
		return
	}
	p.addCommitted(record)
}

// TestStrictReadsRuleOutCycles commits local transactions between the two snapshots of a reader.
// Random histories have these cycles too rarely to wait for them.
func TestStrictReadsRuleOutCycles(t *testing.T) {
	s := openStage(t)
	for anomaly, between := range map[cycles.Class]func(*play){
		// The reader sees an effect without its cause.
		cycles.GSingle: func(p *play) {
			p.commit(p.add("a.x"))
			p.commit(p.read("a.x"), p.add("b.x"))
		},
		// Two readers see two commits in opposite orders.
		cycles.G2: func(p *play) {
			p.commit(p.add("a.x"))
			p.readBoth(p.t.Context(), client.RepeatableRead)
			p.commit(p.add("b.x"))
		},
	} {
		for level, want := range map[client.Level]string{
			client.RepeatableRead: fmt.Sprint(anomaly, " 1"), client.Strict: "no anomaly",
		} {
			t.Run(fmt.Sprint(anomaly, "/", level), func(t *testing.T) {
				p := s.newPlay(t, "")
				p.readBoth(p.betweenDatabases(true, func() { between(p) }), level)
				p.wantReport(p.check(false), want)
			})
		}
	}
}
