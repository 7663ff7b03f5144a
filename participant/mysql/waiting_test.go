//go:build integration || soak

package mysql_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

func TestWaitingSessions(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	r, f := openResource(t, config(srv)), newFence()
	b := prepared(t, srv, "bank")
	defer func() { standing(t, r.Rollback, f, b, txn.StandingRolledBack) }()
	// MariaDB's cache of lock waits would keep naming the terminating session as the holder.
	await(t, "the branch is detached", func() bool {
		seen, err := xabranch.Sight(t.Context(), root.Conn, []txn.Name{b.Name})
		return err == nil && seen[b.Name].State == xabranch.StateFree
	})
	waiting := connect(t, srv, "app", "bank")
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := waiting.ExecContext(ctx, "DELETE FROM effects WHERE k = '"+b.Name.String()+"'")
		done <- err
	}()
	defer func() {
		cancel()
		<-done
	}()
	await(t, "the session waits", func() bool {
		// MariaDB refreshes the tables with transactions only if nobody reads them for 100 ms.
		return root.ask("SELECT variable_value FROM "+pick("information_schema",
			"performance_schema")+".global_status "+
			"WHERE variable_name = 'Innodb_row_lock_current_waits'") == "1"
	})
	if onMySQL {
		root.run("REVOKE SELECT ON performance_schema.data_lock_waits FROM gavel@localhost")
	}
	// InnoDB may still have cached the transactions of an earlier test.
	pause.For(t.Context(), 200*time.Millisecond)
	w, err := r.Waiting(t.Context(), []txn.Name{b.Name})
	if onMySQL {
		if err == nil || !strings.Contains(err.Error(), "GRANT SELECT ON performance_schema.") {
			t.Fatalf("without the grant: %+v, %v", w, err)
		}
		root.run("GRANT SELECT ON performance_schema.data_lock_waits TO gavel@localhost")
		w, err = r.Waiting(t.Context(), []txn.Name{b.Name})
	}
	if err != nil || w.Total != 1 || w.Sessions[0].User != "app" ||
		!strings.HasPrefix(w.Sessions[0].Statement, "DELETE FROM effects") || w.Unknown != "" {
		t.Errorf("%+v, %v", w, err)
	}
	other := prepared(t, srv, "other")
	if w, err := r.Waiting(t.Context(), []txn.Name{b.Name}); err != nil || w.Total != 1 ||
		!strings.Contains(w.Unknown, "1 other prepared transactions") {
		t.Errorf("with another one: %+v, %v", w, err)
	}
	c := config(srv)
	c.DSN = srv.DSN("gavel", "other")
	o := openResource(t, c)
	standing(t, o.Rollback, f, other, txn.StandingRolledBack)
	if w, err := r.Waiting(t.Context(), []txn.Name{newName()}); err != nil || w.Total != 0 {
		t.Errorf("of one that is not there: %+v, %v", w, err)
	}
}

// A migration waits for a branch whose client hangs after XA PREPARE, and a reader waits for the
// migration. Both wait for metadata locks, which InnoDB does not list.
func TestWaitingBehindAMigration(t *testing.T) {
	root, app := connect(t, srv, "root", "bank"), connect(t, srv, "app", "bank")
	r, name := openResource(t, config(srv)), newName()
	app.begin(name, name.String())
	app.run("XA END " + xidOf(name))
	app.run("XA PREPARE " + xidOf(name))
	var sessions sync.WaitGroup
	defer sessions.Wait()
	defer app.run("XA ROLLBACK " + xidOf(name))
	for _, statement := range []string{"ALTER TABLE effects FORCE", "SELECT 1 FROM effects"} {
		s := connect(t, srv, "root", "bank")
		sessions.Go(func() {
			if _, err := s.ExecContext(t.Context(), statement); err != nil {
				t.Error(err)
			}
		})
		await(t, "the session waits", func() bool {
			return root.ask("SELECT COUNT(*) FROM information_schema.processlist WHERE info = '"+
				statement+"' AND state LIKE 'Waiting for%lock'") == "1"
		})
	}
	// MariaDB may still have cached the waits of an earlier test.
	pause.For(t.Context(), 200*time.Millisecond)
	w, err := r.Waiting(t.Context(), []txn.Name{name})
	if err != nil || w.Total != 2 || !strings.HasPrefix(w.Sessions[0].Statement, "ALTER TABLE") ||
		!strings.Contains(w.Unknown, "metadata lock") {
		t.Errorf("%+v, %v", w, err)
	}
}
