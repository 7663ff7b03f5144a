package owners

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// databaseAdapter adds the features of PostgreSQL that matter if two logs use a bank. It implements
// participant.Witness, LogLister and Releaser.
type databaseAdapter struct{ adapter }

// bankSession is the session through which a process finishes the branches of a log.
type bankSession struct {
	life *life
	log  txn.LogID
}

func (b *bank) openSession(s bankSession) {
	b.mu.Lock()
	defer b.mu.Unlock()
	// A delayed request of a dead process counts as a new session, which ends at once.
	if !b.sessions[s] || s.life.ctx.Err() != nil {
		b.sessions[s] = true
		b.arrivals++
	}
}

func (a databaseAdapter) Release(log txn.LogID) {
	a.b.mu.Lock()
	defer a.b.mu.Unlock()
	delete(a.b.sessions, bankSession{a.l, log})
}

func (a databaseAdapter) ListLogs(ctx context.Context, f txn.Fence) (participant.Logs, error) {
	return ask(ctx, a.adapter, f, "logs", func() participant.Logs {
		other := participant.OtherLog{Log: logID}
		if f.Log == logID {
			other.Log = adoptedLogID
		}
		other.Prepared = slices.ContainsFunc(a.b.prepared(),
			func(n txn.Name) bool { return n.Log == other.Log })
		a.b.mu.Lock()
		defer a.b.mu.Unlock()
		for s := range a.b.sessions {
			other.Connected = other.Connected || s.log == other.Log && s.life.ctx.Err() == nil
		}
		logs := participant.Logs{Arrivals: a.b.arrivals}
		if other.Connected || other.Prepared {
			logs.Others = append(logs.Others, other)
		}
		return logs
	})
}

func (a databaseAdapter) ReadWitness(
	ctx context.Context, log txn.LogID,
) (participant.Witnessed, error) {
	return a.RaiseWitness(ctx, txn.Fence{Log: log})
}

func (a databaseAdapter) RaiseWitness(
	ctx context.Context, f txn.Fence,
) (participant.Witnessed, error) {
	return carry(ctx, a.l.w, a.l.toBanks(), fmt.Sprint(a.l.p.name, a.b.name, "witness", f.Log),
		func() (participant.Witnessed, error) {
			_ = a.b.witness.admit(f, true) // The caller sees a rejection in the stored fence.
			return participant.Witnessed{Fence: a.b.witness.lastOf(f.Log), Identity: a.b.id}, nil
		})
}

// newWitnessGroup returns the banks as the witnesses of a process.
func (l *life) newWitnessGroup() *witness.Group {
	g := witness.NewGroup(witness.Config{Logger: slog.New(slog.DiscardHandler)})
	for _, b := range l.w.banks {
		g.Add(b.name, databaseAdapter{adapter{l: l, b: b}})
	}
	return g
}
