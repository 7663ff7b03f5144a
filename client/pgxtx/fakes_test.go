package pgxtx_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// judge is a coordinator without a log: it decides by the votes, and finishes the branches before
// it answers.
type judge struct {
	t   testing.TB
	log txn.LogID
	// owner is taken to finish branches. Begin names it, unless it is silent.
	owner  string
	silent bool

	mu       sync.Mutex
	seq      txn.Seq
	branches map[txn.ID][]txn.Enlisted
	commits  []txn.CommitRequest
}

func newJudge(t testing.TB) *judge {
	t.Helper()
	log, err := txn.NewLogID()
	if err != nil {
		t.Fatal(err)
	}
	return &judge{t: t, log: log, branches: map[txn.ID][]txn.Enlisted{}}
}

func (j *judge) Begin(_ context.Context, r txn.BeginRequest) (txn.Begun, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	id := r.ID
	if id.IsZero() {
		j.seq++
		id = txn.NewID(j.log, j.seq)
	}
	owner := txn.Owner{Role: j.owner, Finisher: "postgres"}
	if j.silent {
		owner = txn.Owner{}
	}
	for _, name := range r.Resources {
		no := txn.BranchNo(len(j.branches[id]) + 1)
		j.branches[id] = append(j.branches[id],
			txn.Enlisted{Branch: no, Resource: name, Name: txn.NameOf(id, no), Owner: owner})
	}
	return txn.Begun{ID: id, Branches: slices.Clone(j.branches[id])}, nil
}

// Commit commits if every vote is Yes or ReadOnly. A vote that is Unknown, or missing, is not
// guessed: here it is enough to roll back, because nobody else knows the decision yet.
func (j *judge) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	j.mu.Lock()
	j.commits = append(j.commits, r)
	branches := slices.Clone(j.branches[r.ID])
	j.mu.Unlock()
	res := txn.Result{ID: r.ID, Outcome: txn.OutcomeCommitted, State: txn.StateCommitted}
	for _, v := range r.Votes {
		if v.Vote != txn.VoteYes && v.Vote != txn.VoteReadOnly {
			res = txn.Result{ID: r.ID, Outcome: txn.OutcomeRolledBack, State: txn.StateRolledBack,
				Cause: txn.CauseVotedNo, Reason: v.Reason, SQLState: v.SQLState}
		}
	}
	for _, v := range r.Votes {
		regretted := v.Vote == txn.VoteNo && !v.Evidence.IsZero()
		if v.Vote == txn.VoteYes || v.Vote == txn.VoteUnknown || regretted {
			j.finish(ctx, branches[v.Branch-1], res.Outcome == txn.OutcomeCommitted, v.Vote)
		}
	}
	return res, nil
}

func (j *judge) finish(ctx context.Context, b txn.Enlisted, commit bool, v txn.Vote) {
	conn, err := banktest.Rig.Database(b.Resource).Admin.Acquire(ctx)
	if err != nil {
		j.t.Errorf("finish %s: %v", b.Resource, err)
		return
	}
	defer conn.Release()
	done := pgbranch.Finish(ctx, conn.Conn().PgConn(), j.owner, commit, []txn.Name{b.Name})
	missing := v == txn.VoteUnknown && done[0].Result == pgbranch.FinishMissing
	if done[0].Result != pgbranch.FinishDone && !missing {
		j.t.Errorf("finish %s: %s: %v", b.Resource, done[0].Result, done[0].Err)
	}
}

func (j *judge) Outcome(context.Context, txn.ID) (txn.Result, error) {
	return txn.Result{}, errors.New("the judge keeps no outcomes")
}

// votes are those of the last Commit.
func (j *judge) votes() []txn.Vote {
	j.mu.Lock()
	defer j.mu.Unlock()
	var votes []txn.Vote
	if len(j.commits) > 0 {
		for _, v := range j.commits[len(j.commits)-1].Votes {
			votes = append(votes, v.Vote)
		}
	}
	return votes
}

// newBank returns a world whose decider is a judge.
func newBank(t testing.TB, change ...func(*pgxpool.Config)) *banktest.World {
	t.Helper()
	bk := banktest.NewWithoutCoordinator(t, change...)
	bk.SetDecider(newJudge(t))
	t.Cleanup(func() { wantClean(bk) })
	return bk
}

func judgeOf(bk *banktest.World) *judge { return bk.Decider.(*judge) }

// Short names for the most frequent calls.
var (
	newPool     = banktest.AppPool
	exec        = banktest.Exec
	wantAborted = banktest.WantAborted
)

func scan[T any](t testing.TB, s *pghost.Server, sql string) T {
	t.Helper()
	return banktest.Scan[T](t, s, sql)
}

// wantClean: no connection of the pools is left in use or in a transaction, and nothing stays
// prepared.
func wantClean(bk *banktest.World) {
	bk.T.Helper()
	for _, p := range []*pgxpool.Pool{bk.PoolA, bk.PoolB} {
		// A pool closes broken connections in the background.
		eventually(bk.T, "every connection is given back", func() bool {
			return p.Stat().AcquiredConns() == 0
		})
		for _, conn := range p.AcquireAllIdle(context.Background()) {
			if s := conn.Conn().PgConn().TxStatus(); s != 'I' {
				bk.T.Errorf("a connection came back in status %c", s)
			}
			conn.Release()
		}
	}
	for _, s := range []*pghost.Server{srvA, srvB} {
		for _, gid := range scan[[]string](bk.T, s,
			"SELECT array(SELECT quote_literal(gid) FROM "+preparedWork+")") {
			bk.T.Errorf("%s: %s is left prepared", s.Name(), gid)
			// Its locks would make the next test wait indefinitely.
			exec(bk.T, s, "ROLLBACK PREPARED "+gid)
		}
	}
}

// preparedWork leaves out the empty transactions by which a coordinator tries PREPARE at any time.
const preparedWork = "pg_prepared_xacts WHERE gid NOT LIKE 'gavelprobe.%'"

var eventually = testmain.Await

const (
	debit  = banktest.Debit
	credit = banktest.Credit
)

func wantVotes(bk *banktest.World, want ...txn.Vote) {
	bk.T.Helper()
	if got := judgeOf(bk).votes(); !slices.Equal(got, want) {
		bk.T.Errorf("votes %v, want %v", got, want)
	}
}

// sessions counts the sessions of a server that are inside a transaction.
func sessions(t testing.TB, s *pghost.Server) int {
	t.Helper()
	return scan[int](t, s, `SELECT count(*) FROM pg_stat_activity
		WHERE state LIKE 'idle in transaction%' AND pid <> pg_backend_pid()`)
}
