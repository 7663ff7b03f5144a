package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/pgxtx"
)

// groupLine makes each transfer a member of a group.
type groupLine struct {
	group *pgxtx.Group
	dbs   []*pgxtx.DB
}

func openGroup(
	choose func(*environment) decider,
) func(context.Context, *environment, int, int) (Line, error) {
	return func(_ context.Context, w *environment, _, databases int) (Line, error) {
		l := newSDKLine(w, choose(w), nil, databases)
		return groupLine{pgxtx.NewGroup(l.client, l.dbs, pgxtx.GroupConfig{}), l.dbs}, nil
	}
}

// Transfer has no phases that a client could see.
func (l groupLine) Transfer(ctx context.Context, _ int, t Transfer) error {
	var m pgxtx.Member
	for i, db := range l.dbs {
		m.QueueExactly(db, 1, addSQL, t.delta(i), t.Accounts[i])
	}
	markPhaseEnd(ctx, PhaseSQL)
	return l.group.Do(ctx, &m)
}

func (groupLine) Close() {}

// maxGroupByHand is the default of pgxtx.GroupConfig.MaxMembers.
const maxGroupByHand = 256

// groupsByHand is the least that groups can cost: one goroutine makes a two-phase commit of all
// transfers that wait.
type groupsByHand struct {
	conns   pinnedConns
	log     *decisionLog
	waiting chan waitingTransfer
	done    sync.WaitGroup
}

type waitingTransfer struct {
	Transfer
	done chan error
}

func openGroupsByHand(ctx context.Context, w *environment, clients, databases int) (Line, error) {
	conns, err := w.pinConns(ctx, 1, databases)
	if err != nil {
		return nil, err
	}
	l := &groupsByHand{conns: conns, log: w.decisions, waiting: make(chan waitingTransfer, clients)}
	l.done.Go(func() { l.serve(context.WithoutCancel(ctx)) })
	return l, nil
}

// Transfer waits for the transaction that has taken it.
func (l *groupsByHand) Transfer(ctx context.Context, _ int, t Transfer) error {
	markPhaseEnd(ctx, PhaseSQL)
	done := make(chan error, 1)
	l.waiting <- waitingTransfer{t, done}
	return <-done
}

func (l *groupsByHand) serve(ctx context.Context) {
	h := l.conns[0]
	for first := range l.waiting {
		// The clients of the last transaction come back during this round trip.
		err := errors.Join(runParallel(len(h.conns), func(i int) error {
			return h.exec(ctx, i, "BEGIN")
		})...)
		group := []waitingTransfer{first}
		for len(group) < maxGroupByHand && len(l.waiting) > 0 {
			group = append(group, <-l.waiting)
		}
		if err == nil {
			err = l.commit(ctx, h, group)
		}
		for _, t := range group {
			t.done <- err
		}
	}
}

func (l *groupsByHand) commit(ctx context.Context, h *clientConns, group []waitingTransfer) error {
	name := h.nextNames()
	votes := runParallel(len(h.conns), func(i int) error {
		var b pgconn.Batch
		for _, t := range group {
			b.ExecPrepared(addStatement, updateParams(t.Transfer, i), nil, nil)
		}
		b.ExecParams("PREPARE TRANSACTION '"+name(i)+"'", nil, nil, nil, nil)
		return h.pgConn(i).ExecBatch(ctx, &b).Close()
	})
	if err := errors.Join(votes...); err != nil {
		return h.abort(ctx, votes, name, err)
	}
	if err := l.log.appendAndSync(); err != nil {
		return fmt.Errorf("force a decision: %w", err)
	}
	return errors.Join(runParallel(len(h.conns), func(i int) error {
		return h.exec(ctx, i, "COMMIT PREPARED '"+name(i)+"'")
	})...)
}

func (l *groupsByHand) Close() {
	close(l.waiting)
	l.done.Wait()
	l.conns.Close()
}

// pooledLine lets more clients use a line than it has connections.
type pooledLine struct {
	Line
	free chan int
}

func newPooledLine(line Line, connections int) pooledLine {
	l := pooledLine{line, make(chan int, connections)}
	for i := range connections {
		l.free <- i
	}
	return l
}

// Transfer waits for a connection first.
func (l pooledLine) Transfer(ctx context.Context, _ int, t Transfer) error {
	i := <-l.free
	defer func() { l.free <- i }()
	return l.Line.Transfer(ctx, i, t)
}
