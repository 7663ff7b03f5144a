//go:build integration || soak

package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const lockWaitsSQL = "SELECT count(*) FROM pg_locks WHERE NOT granted AND locktype = 'relation'"

func TestLockedMarkerTableLeavesNoWaitingBackend(t *testing.T) {
	s := newSmallSite(t)
	ctx, cancel := context.WithTimeout(t.Context(), testmain.Timeout)
	defer cancel()
	s.admin.run("BEGIN; LOCK gavel.marker")
	ids := []txn.ID{newName().ID()}
	_, listErr := s.r.List(ctx, s.fence)
	_, findErr := s.r.FindMarkers(ctx, s.fence, ids)
	_, proveErr := s.r.Prove(ctx, ids)
	for call, err := range map[string]error{"List": listErr, "FindMarkers": findErr,
		"Prove": proveErr, "RemoveMarkers": s.r.RemoveMarkers(ctx, s.fence, ids)} {
		if pgbranch.SQLState(err) != "55P03" {
			t.Errorf("%s returned %v, want a lock timeout", call, err)
		}
	}
	if n := s.app.run(lockWaitsSQL); n != "0" {
		t.Errorf("%s backends still wait", n)
	}
}

func TestLockedOutboxTablesDoNotBlockCommits(t *testing.T) {
	for _, table := range []string{"received", "outbox"} {
		t.Run(table, func(t *testing.T) {
			s := newSmallSite(t)
			s.r.Close()
			s.app.run("INSERT INTO gavel.outbox (topic) VALUES ('news')")
			s.admin.run("BEGIN; LOCK gavel." + table + " IN SHARE MODE")
			s.maxConns = 1
			s.prunes.Store(0)
			s.startOwner()
			await(t, "a deletion from the locked table", func() bool {
				return s.prunes.Load() > 0 || table == "outbox" && s.deliveries.Load() > 0
			})
			ctx, cancel := context.WithTimeout(t.Context(), testmain.Timeout)
			defer cancel()
			b := s.app.prepare("gavel_owner")
			_, err := s.r.Commit(ctx, s.fence, []participant.Branch{b})
			if err != nil || !s.app.effect(b.Name) {
				t.Errorf("the branch stays prepared: %v", err)
			}
		})
	}
}

// terminateControl terminates only the control session. A worker session stays open.
func (s *smallSite) terminateControl() {
	standing(s.t, s.r.Commit, s.fence, s.app.prepare("gavel_owner"), txn.StandingCommitted)
	s.listIdle()
	s.admin.run("SELECT pg_terminate_backend(" + rightHolder(s.admin) + ", 60000)")
}

func TestListingReplacesTerminatedControlSession(t *testing.T) {
	s := newSmallSite(t)
	s.terminateControl()
	await(t, "a new control session", func() bool {
		s.list()
		return s.admin.run("SELECT query FROM pg_stat_activity WHERE pid = "+
			rightHolder(s.admin)) == "LISTEN gavel_outbox"
	})

	s.terminateControl()
	connect(t, s.srv, "v1").run(
		fmt.Sprintf("SET application_name = 'gavel/%s/%d/X'", testLog, newFence().Epoch))
	await(t, "the newer epoch to fence the listing", func() bool {
		_, err := s.r.List(t.Context(), s.fence)
		if rightHolder(s.admin) != "0" {
			t.Fatal("the older epoch competes for the resolver lock")
		}
		return errors.Is(err, participant.ErrFenced)
	})
}
