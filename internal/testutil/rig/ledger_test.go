//go:build integration || soak

package rig_test

import (
	"io"
	"reflect"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

func TestLedgerKeepsTheLastAnswer(t *testing.T) {
	var l rig.Ledger
	l.StartRound(100)
	id := txn.NewID(1, 2)
	for _, e := range []rig.Event{{N: 99, Answer: rig.Committed}, {N: 101, ID: id, At: 1},
		{N: 100, Answer: rig.RolledBack, Error: "no"}, {N: 101, Answer: rig.Committed, At: 2}} {
		l.Record(e)
	}
	want := []rig.Transfer{{N: 100, Answer: rig.RolledBack, Error: "no"},
		{N: 101, ID: id, Answer: rig.Committed, Requested: 1, Answered: 2}}
	if got := l.Transfers(); !reflect.DeepEqual(got, want) || l.Commits() != 1 {
		t.Errorf("got %v with %d commits, want %v", got, l.Commits(), want)
	}
}

func TestAnswersAreWhatInTxMeant(t *testing.T) {
	id := txn.NewID(1, 2)
	for _, c := range []struct {
		err  error
		want rig.Answer
		id   txn.ID
	}{
		{nil, rig.Committed, txn.ID{}},
		{&client.AbortedError{ID: id, Cause: txn.CauseClient}, rig.RolledBack, id},
		{&client.AbortedError{Err: io.EOF}, rig.RolledBack, txn.ID{}},
		{&client.InDoubtError{ID: id, Err: io.EOF}, rig.InDoubt, id},
		{&client.HeuristicError{Result: txn.Result{ID: id}}, rig.Heuristic, id},
		{io.EOF, rig.Failed, txn.ID{}},
	} {
		got := rig.NewAnswerEvent(7, c.err)
		if got.Answer != c.want || got.ID != c.id || (c.err != nil) != (got.Error != "") {
			t.Errorf("%v: %+v", c.err, got)
		}
	}
}
