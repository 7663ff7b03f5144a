package coordinator

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// contendedDB reports a fixed number of sessions that wait for its branches.
type contendedDB struct {
	*fakeDB
	waiters int
	err     error
}

func (d contendedDB) Waiting(context.Context, []txn.Name) (txn.Waiting, error) {
	return txn.Waiting{Total: d.waiters}, d.err
}

// clientCalls plays the KeepAlive calls of a client.
type clientCalls func(startCall func() (end func(isBroken bool)))

func neverCalls(func() func(bool))            {}
func dies(startCall func() func(bool))        { startCall()(true) }
func fallsSilent(startCall func() func(bool)) { startCall()(false) }

func reconnects(startCall func() func(bool)) {
	for range 10 {
		startCall()(true)
		time.Sleep(1500 * time.Millisecond)
	}
	startCall()
}

func breaksOlderCall(startCall func() func(bool)) {
	end := startCall()
	startCall()
	end(true)
}

type absentClientCase struct {
	calls        clientCalls
	isUnprepared bool
	isDraining   bool
	key          string
	silentClient time.Duration
	db           contendedDB
	// lostAfter is the time of the rollback on the fake clock, or zero if the commit must succeed.
	lostAfter time.Duration
}

func TestOnlyLostClientsAreRolledBack(t *testing.T) {
	const death, limit = 2 * time.Second, 5 * time.Second
	busy := contendedDB{waiters: 1}
	for name, tc := range map[string]absentClientCase{
		"dead":                {calls: dies, lostAfter: death},
		"dead, with a key":    {calls: dies, isUnprepared: true, key: "k", lostAfter: death},
		"dead, holds nothing": {calls: dies, isUnprepared: true},
		"proxy closes calls":  {calls: reconnects, silentClient: limit, db: busy},
		"older call breaks":   {calls: breaksOlderCall, silentClient: limit, db: busy},
		"never calls":         {calls: neverCalls, db: busy},
		"never calls, and blocks": {calls: neverCalls, silentClient: limit, db: busy,
			lostAfter: limit},
		"drain, dead": {calls: dies, isDraining: true, isUnprepared: true, lostAfter: death},
		"drain, never calls": {calls: neverCalls, isDraining: true, isUnprepared: true,
			lostAfter: death},
		"drain, present":  {calls: breaksOlderCall, isDraining: true, isUnprepared: true},
		"drain, prepared": {calls: fallsSilent, isDraining: true},
		"silent and blocking": {calls: fallsSilent, silentClient: limit, db: busy,
			lostAfter: limit},
		"silent, no setting": {calls: fallsSilent, db: busy},
		"silent, no waiter":  {calls: fallsSilent, silentClient: limit},
		"silent, query fails": {calls: fallsSilent, silentClient: limit,
			db: contendedDB{err: errors.New("permission denied")}},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, tc.check) })
	}
}

func (tc absentClientCase) check(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	tc.db.fakeDB = w.dbs["a"]
	c := w.open(func(cfg *Config) {
		cfg.Resources[0].Manager, cfg.SilentClient = tc.db, tc.silentClient
	})
	begun, err := c.Begin(ctx, txn.BeginRequest{Resources: []string{"a"}, Timeout: time.Minute,
		Key: tc.key, Client: "id", ClientAddress: "192.0.2.1:5"})
	if err != nil {
		t.Fatal(err)
	}
	if d, err := c.Details(ctx, begun.ID); err != nil || d.ClientAddress != "192.0.2.1:5" ||
		d.Deadline.Sub(d.Begun) != time.Minute {
		t.Errorf("details: %+v, %v", d, err)
	}
	var vote txn.BranchVote
	if !tc.isUnprepared {
		vote = tc.db.prepare(begun.Branches[0].Name)
	}
	tc.calls(func() func(bool) {
		end, err := c.TrackClient("id")
		if err != nil {
			t.Fatal(err)
		}
		return end
	})
	if tc.isDraining {
		drained := make(chan error)
		go func() { drained <- c.Drain(ctx) }()
		defer func() {
			if err := <-drained; err != nil {
				t.Error(err)
			}
		}()
	}
	wantOutcome, wantCause := txn.OutcomeCommitted, txn.CauseNone
	if tc.lostAfter == 0 {
		time.Sleep(30 * time.Second)
	} else {
		wantOutcome, wantCause = txn.OutcomeRolledBack, txn.CauseClientLost
		time.Sleep(tc.lostAfter - 2*clientCheckEvery)
		if r, err := c.Outcome(ctx, begun.ID); err != nil || r.State != txn.StateActive {
			t.Errorf("before the limit: %+v, %v", r, err)
		}
		time.Sleep(4 * clientCheckEvery)
		if prepared, _, _ := tc.db.counts(); prepared != 0 {
			t.Error("the branch is still prepared")
		}
	}
	if tc.isUnprepared {
		vote = tc.db.prepare(begun.Branches[0].Name)
	}
	r, err := c.Commit(ctx, txn.CommitRequest{ID: begun.ID, Votes: []txn.BranchVote{vote}})
	if err != nil || r.Outcome != wantOutcome || r.Cause != wantCause {
		t.Errorf("commit: %+v, %v; want %v %s", r, err, wantOutcome, wantCause)
	}
}
