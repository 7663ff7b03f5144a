//go:build soak

package system

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// mysqlFacts are what the adapter, or its documentation, relies on at MySQL and not at MariaDB.
var mysqlFacts = []struct {
	name  string
	check func(*testing.T, *mariahost.Server)
}{
	{"FactAPreparedBranchIsDetached", factDetached},
	{"FactABranchIsAttachedWithoutDetach", factAttached},
	{"FactTemporaryTablesAreRefused", factTemporary},
	{"FactXARecoverWantsAPrivilege", factRecover},
	{"FactNoWaitHasItsOwnNumber", factNoWait},
	{"FactAGrantMakesNoAccount", factGrant},
	{"FactTheBinaryLogAgreesAfterCrashes", factBinaryLog},
}

// factDetached: what is prepared belongs to no session, and its own can go on at once.
func factDetached(t *testing.T, s *mariahost.Server) {
	app, other := connectMySQL(t, s, "app"), connectMySQL(t, s, "app")
	app.want(0, "XA START 'd'", "INSERT INTO effects VALUES ('d')", "XA END 'd'", "XA PREPARE 'd'",
		"INSERT INTO effects VALUES ('next')")
	other.want(0, "XA COMMIT 'd'")
	other.want(1397, "XA COMMIT 'd'")
}

// factAttached: a session can have it as at MariaDB.
func factAttached(t *testing.T, s *mariahost.Server) {
	app, other := connectMySQL(t, s, "root"), connectMySQL(t, s, "app")
	app.want(0, "SET SESSION xa_detach_on_prepare = OFF", "XA START 'a'",
		"INSERT INTO effects VALUES ('a')", "XA END 'a'", "XA PREPARE 'a'")
	other.want(1397, "XA COMMIT 'a'")
	app.want(0, "XA ROLLBACK 'a'")
}

// factTemporary: a detached branch could not take them along.
func factTemporary(t *testing.T, s *mariahost.Server) {
	app := connectMySQL(t, s, "root")
	app.want(4091, "CREATE TEMPORARY TABLE t (i INT)", "XA START 't'", "INSERT INTO t VALUES (1)")
	app.want(0, "XA END 't'", "XA ROLLBACK 't'", "SET SESSION xa_detach_on_prepare = OFF",
		"XA START 't'", "INSERT INTO t VALUES (1)", "XA END 't'", "XA ROLLBACK 't'")
}

func factRecover(t *testing.T, s *mariahost.Server) {
	connectMySQL(t, s, "app").want(1401, "XA RECOVER")
	connectMySQL(t, s, "root").want(0, "XA RECOVER",
		"GRANT XA_RECOVER_ADMIN ON *.* TO app@localhost")
	connectMySQL(t, s, "app").want(0, "XA RECOVER")
}

// factNoWait: MariaDB answers with the number of a wait that was too long.
func factNoWait(t *testing.T, s *mariahost.Server) {
	holder, other := connectMySQL(t, s, "app"), connectMySQL(t, s, "app")
	holder.want(0, "INSERT INTO effects VALUES ('n')", "BEGIN",
		"UPDATE effects SET k = 'm' WHERE k = 'n'")
	const statement = "SELECT * FROM effects WHERE k = 'n' FOR UPDATE NOWAIT"
	other.want(3572, statement)
	_, err := other.ExecContext(t.Context(), statement)
	if state := xabranch.SQLState(err); state != "40001" {
		t.Errorf("state %q of %v", state, err)
	}
	holder.want(0, "ROLLBACK")
}

// factGrant: MariaDB says that the account is not there (1133).
func factGrant(t *testing.T, s *mariahost.Server) {
	connectMySQL(t, s, "root").want(1410, "GRANT PROCESS ON *.* TO nobody@localhost")
}

// factBinaryLog kills the server in the middle of branches, and holds what is in its tables and
// prepared against the binary log, which is what replicas get. That they agree is why MySQL 8.0.30
// is the first version that is let in.
func factBinaryLog(t *testing.T, s *mariahost.Server) {
	const kills, workers = 4, 4
	connectMySQL(t, s, "root").want(0,
		"CREATE TABLE killed (k VARCHAR(64) PRIMARY KEY) ENGINE = InnoDB")
	for round := range kills {
		busy := make(chan struct{}, workers)
		var wg sync.WaitGroup
		for worker := range workers {
			c := connectMySQL(t, s, "app")
			wg.Go(func() { runXABranches(c, fmt.Sprintf("k%d.%d", round, worker), busy) })
		}
		for range 40 + round {
			<-busy
		}
		go func() {
			for range busy {
			}
		}()
		s.Kill()
		wg.Wait()
		close(busy)
		if err := s.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	root := connectMySQL(t, s, "root")
	committed, prepared := readLoggedBranches(root)
	rows := setOf(root.list("SELECT k FROM killed", 0))
	if !maps.Equal(rows, committed) {
		t.Errorf("%d effects are in the table, and %d in the binary log: %v, %v", len(rows),
			len(committed), rows, committed)
	}
	if listed := setOf(root.list("XA RECOVER", 3)); !maps.Equal(listed, prepared) {
		t.Errorf("prepared are %v, and by the binary log %v", listed, prepared)
	}
	if len(committed) == 0 {
		t.Error("nothing was committed")
	}
}

// runXABranches runs branches until the server is gone. Each third one is rolled back.
func runXABranches(c mysqlSession, prefix string, busy chan<- struct{}) {
	for i := 0; ; i++ {
		key := fmt.Sprintf("'%s.%d'", prefix, i)
		end := "XA COMMIT "
		if i%3 == 2 {
			end = "XA ROLLBACK "
		}
		for _, statement := range []string{"XA START " + key,
			"INSERT INTO killed VALUES (" + key + ")", "XA END " + key, "XA PREPARE " + key,
			end + key} {
			if _, err := c.ExecContext(context.Background(), statement); err != nil {
				return
			}
		}
		busy <- struct{}{}
	}
}
