//go:build integration || soak

package mysql_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

// wanting is a branch that waits for a row until the test ends.
func wanting(t *testing.T, name txn.Name, row string) txn.LockWait {
	t.Helper()
	s := connect(t, srv, "app", "bank")
	b, err := xabranch.Begin(t.Context(), s.Conn, name, xabranch.BeginOptions{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		_, _ = b.Exec(ctx, "DELETE FROM effects WHERE k = '"+row+"'")
	}()
	t.Cleanup(func() {
		connect(t, srv, "app", "bank").run(fmt.Sprintf("KILL CONNECTION %d", b.Session()))
		<-over
		cancel()
	})
	return txn.LockWait{ID: name.ID(), Resource: "stock", Lock: "a lie",
		Sessions: []txn.LockSession{{Resource: "stock", Session: uint32(b.Session())}}}
}

// Of each kind of holder the server tells something else: a session, a prepared branch whose
// session has ended, and at MariaDB one that has only read, and has no number.
func TestBlockers(t *testing.T) {
	r, f := openResource(t, config(srv)), newFence()
	connect(t, srv, "app", "bank").run("REPLACE INTO effects VALUES ('read')")
	live, reader, idle := newName(), newName(), newName()
	running := connect(t, srv, "app", "bank").begin(live, "live")
	reading, err := xabranch.Begin(t.Context(), connect(t, srv, "app", "bank").Conn, reader,
		xabranch.BeginOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range []*xabranch.Branch{running, reading} {
		defer func() { _ = b.Rollback(context.WithoutCancel(t.Context())) }()
	}
	rows, err := reading.Query(t.Context(),
		"SELECT k FROM effects WHERE k = 'read' LOCK IN SHARE MODE")
	if err != nil || rows.Close() != nil {
		t.Fatal(err)
	}
	unwanted, ready := prepared(t, srv, "bank"), prepared(t, srv, "bank")
	defer standing(t, r.Rollback, f, ready, txn.StandingRolledBack)
	defer standing(t, r.Rollback, f, unwanted, txn.StandingRolledBack)

	names := []txn.Name{live, unwanted.Name, ready.Name, reader, idle}
	rowsWanted := []string{"live", "read", ready.Name.String()}
	var waits []txn.LockWait
	for _, row := range rowsWanted {
		names = append(names, newName())
		waits = append(waits, wanting(t, names[len(names)-1], row))
	}
	stranger := waits[0]
	stranger.ID = idle.ID()
	waits = append(waits, stranger)
	var got []txn.LockWait
	await(t, "all wait", func() bool {
		got, err = r.Blockers(t.Context(), waits, names)
		return err != nil || got[0].Lock != "" && got[1].Lock != "" && got[2].Lock != ""
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, holder := range []txn.Name{live, reader, ready.Name} {
		want := waits[i]
		want.Lock = "row '" + rowsWanted[i] + "' of bank.effects"
		want.Holders = []txn.LockHolder{{Session: got[i].Holders[0].Session, ID: holder.ID()}}
		if diff := cmp.Diff(want, got[i]); diff != "" {
			t.Errorf("%s%s", rowsWanted[i], diff)
		}
	}
	if got[3].Lock != "" || got[3].Holders != nil {
		t.Errorf("a session of another transaction: %+v", got[3])
	}
}

// InnoDB renews what it shows of locks only after 100 ms without a question. A wait that begins
// between frequent questions must still be seen. A busy machine can cause such a pause by chance,
// so the test has several waits.
func TestFrequentQuestionsSeeANewWait(t *testing.T) {
	r, holder := openResource(t, config(srv)), newName()
	running := connect(t, srv, "app", "bank").begin(holder, "frequent")
	defer func() { _ = running.Rollback(context.WithoutCancel(t.Context())) }()
	seesNewWait := func(t *testing.T) {
		if _, err := r.Blockers(t.Context(), nil, nil); err != nil {
			t.Fatal(err)
		}
		waiter := newName()
		waits := []txn.LockWait{wanting(t, waiter, "frequent")}
		for range 30 {
			got, err := r.Blockers(t.Context(), waits, []txn.Name{holder, waiter})
			if err != nil {
				t.Fatal(err)
			}
			if len(got[0].Holders) > 0 {
				return
			}
		}
		t.Error("30 answers in a row show no holder")
	}
	for range 10 {
		t.Run("wait", seesNewWait)
	}
}
