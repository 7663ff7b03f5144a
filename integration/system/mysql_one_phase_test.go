//go:build soak

package system

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// TestLoneBranchesSurviveServerCrashes kills the server while transactions with one database
// commit. MariaDB with a binary log needs two phases: see [TestMariaDBLogUndoesOnePhaseCommit].
func TestLoneBranchesSurviveServerCrashes(t *testing.T) {
	for _, c := range []struct {
		name, tool           string
		hasLog, usesOnePhase bool
	}{
		{"mariadb", "mariadb-11.8", false, true},
		{"mariadb-with-log", "mariadb-11.8", true, false},
		{"mysql-with-log", "mysql-" + longTerm, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newInsertLoad(t, startMySQLPrimary(t, c.tool, c.hasLog))
			var replica mysqlSession
			if c.hasLog {
				_, replica = startMySQLReplica(t, s.primary)
			}
			testmain.Await(t, "the first commits", func() bool {
				return s.insert() == nil && s.root.readCounter("Com_xa_commit") >= 10
			})
			s.crash()
			s.checkRecovery()
			if c.hasLog {
				s.checkReplica(replica)
			}
			for range 5 {
				s.crashUnderLoad(c.usesOnePhase)
				s.checkRecovery()
			}
			t.Logf("%d transactions, %d in doubt", s.lastKey.Load(), s.inDoubt.Load())
			if c.usesOnePhase && s.inDoubt.Load() == 0 {
				t.Error("no transaction was in doubt, so no crash has interrupted a commit")
			}
			// MariaDB does not reconcile an interrupted XA statement with its binary log.
			if s.primary.MySQL() {
				s.checkReplica(replica)
			}
		})
	}
}

// insertLoad runs transactions with one branch, and records their outcomes.
type insertLoad struct {
	t       *testing.T
	primary *mariahost.Server
	root    mysqlSession
	client  *client.Client
	db      *sqltx.DB

	lastKey, inDoubt atomic.Int64
	// outcomes maps the key of each transaction with a known outcome to its error.
	outcomes sync.Map
}

func newInsertLoad(t *testing.T, primary *mariahost.Server) *insertLoad {
	r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{
		{Name: "bank", Database: "bank", MariaDBServer: primary, Socket: true}}})
	c, err := r.OpenEmbedded(t.Context())
	must(t, err)
	pool := r.Databases[0].SQL
	pool.SetMaxIdleConns(crashWriters)
	return &insertLoad{t: t, primary: primary, root: connectMySQL(t, primary, "root"),
		client: client.New(c), db: sqltx.NewMySQL("bank", pool)}
}

// insert runs a transaction with a new key, and records its outcome.
func (s *insertLoad) insert() error {
	key := fmt.Sprint(s.lastKey.Add(1))
	err := s.client.InTx(s.t.Context(), func(ctx context.Context) error {
		_, err := s.db.ExecContext(ctx, "INSERT INTO effects VALUES ('"+key+"')")
		return err
	})
	if _, ok := errors.AsType[*client.InDoubtError](err); ok {
		s.inDoubt.Add(1)
	} else {
		s.outcomes.Store(key, err)
	}
	return err
}

func (s *insertLoad) crash() { s.root = killAndRestart(s.t, s.primary) }

const crashWriters, commitsBeforeCrash = 16, 300

func (s *insertLoad) crashUnderLoad(usesOnePhase bool) {
	var writers sync.WaitGroup
	var isOver atomic.Bool
	defer writers.Wait()
	defer isOver.Store(true)
	for range crashWriters {
		writers.Go(func() {
			for !isOver.Load() {
				testmain.Poll(testmain.Timeout,
					func() bool { return s.insert() == nil || isOver.Load() })
			}
		})
	}
	testmain.Await(s.t, "commits of XA branches",
		func() bool { return s.root.readCounter("Com_xa_commit") >= commitsBeforeCrash })
	if n := s.root.readCounter("Com_xa_prepare"); (n < commitsBeforeCrash/2) != usesOnePhase {
		s.t.Errorf("%d branches were prepared for %d commits", n, commitsBeforeCrash)
	}
	s.crash()
}

// checkRecovery compares the rows with the reported outcomes, after the coordinator has finished
// the prepared branches.
func (s *insertLoad) checkRecovery() {
	listPrepared := func() []string { return s.root.list("XA RECOVER", 3) }
	testmain.Await(s.t, "the end of all branches", func() bool { return len(listPrepared()) == 0 })
	rows := s.root.readEffects()
	for key, err := range s.outcomes.Range {
		if hasRow := rows[key.(string)]; hasRow != (err == nil) {
			s.t.Fatalf("transaction %s has returned %v, but its row exists: %t", key, err, hasRow)
		}
	}
}

// checkReplica waits for a new row, so it also notices a replica that has stopped.
func (s *insertLoad) checkReplica(replica mysqlSession) {
	testmain.Await(s.t, "a commit after the crash", func() bool { return s.insert() == nil })
	want := s.root.readEffects()
	if !testmain.Poll(testmain.Timeout, func() bool {
		return maps.Equal(replica.readEffects(), want) && len(replica.list("XA RECOVER", 3)) == 0
	}) {
		const lastErrorColumn = 19
		s.t.Fatalf("the replica has %d of %d rows, the branches %q, and the error %q",
			len(replica.readEffects()), len(want), replica.list("XA RECOVER", 3),
			replica.list("SHOW REPLICA STATUS", lastErrorColumn))
	}
}

// startMySQLReplica returns a new replica of a server of [startMySQLPrimary], and a connection.
func startMySQLReplica(t *testing.T, primary *mariahost.Server) (*mariahost.Server, mysqlSession) {
	root := connectMySQL(t, primary, "root")
	root.want(0, "CREATE USER copier", "GRANT REPLICATION SLAVE ON *.* TO copier")
	follow := "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'copier', " +
		"MASTER_SSL = 0, MASTER_CONNECT_RETRY = 1, MASTER_PORT = "
	if primary.MySQL() {
		follow = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', " +
			"SOURCE_USER = 'copier', SOURCE_RETRY_COUNT = 1000, SOURCE_CONNECT_RETRY = 1, " +
			"SOURCE_PORT = "
	}
	s := testdb.StartMariaDB(t, mariahost.Config{Name: "replica",
		Settings: []string{"server_id=2", "innodb_flush_log_at_trx_commit=2", "sync_binlog=0"}})
	createEffects(t, s)
	replica := connectMySQL(t, s, "root")
	replica.want(0, follow+root.list("SELECT @@port", 0)[0], "START REPLICA")
	return s, replica
}

func (c mysqlSession) readEffects() map[string]bool {
	return setOf(c.list("SELECT k FROM effects", 0))
}

// readCounter returns a status variable, which is zero at the start of the server.
func (c mysqlSession) readCounter(name string) int {
	n, err := strconv.Atoi(c.list("SHOW GLOBAL STATUS LIKE '"+name+"'", 1)[0])
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}
