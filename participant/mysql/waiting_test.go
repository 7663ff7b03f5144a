//go:build integration || soak

package mysql_test

import (
	"context"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestWaitingSessions(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	r, f := openResource(t, config(srv)), newFence()
	b := prepared(t, srv, "bank")
	defer func() { standing(t, r.Rollback, f, b, txn.StandingRolledBack) }()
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
