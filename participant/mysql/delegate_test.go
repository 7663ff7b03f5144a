//go:build integration || soak

package mysql_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// delegateClient sends the statements of a delegate's branch, as every client does.
type delegateClient struct {
	*session
	name     txn.Name
	evidence txn.Evidence
	// literals has the branch's name and the session's fingerprint.
	literals []string
}

// beginDelegate runs a branch with one effect, up to its row in gavel.branch.
func beginDelegate(s *session, name txn.Name, key string) *delegateClient {
	s.t.Helper()
	place, err := xabranch.Look(context.Background(), s.Conn)
	if err != nil {
		s.t.Fatal(err)
	}
	const timeoutColumn, fingerprintColumn = 11, 13
	row, into := make([]string, 16), make([]any, 16)
	for i := range row {
		into[i] = &row[i]
	}
	err = s.QueryRowContext(context.Background(), branchsql.ReadServer).Scan(into...)
	if err != nil {
		s.t.Fatal(err)
	}
	c := &delegateClient{session: s, name: name,
		evidence: txn.Evidence{Identity: place.Identity, Position: place.Position},
		literals: []string{"'" + name.String() + "'", row[fingerprintColumn]}}
	s.run("SET autocommit = 0")
	s.run("INSERT INTO effects VALUES ('" + key + "')")
	s.run(c.fill(branchsql.Lock, row[timeoutColumn], "600"))
	s.run(c.fill(branchsql.InsertDelegateRow))
	return c
}

func (c *delegateClient) fill(statement string, more ...string) string {
	return branchsql.Fill(statement, slices.Concat(c.literals, more)...)
}

func (c *delegateClient) insertMarker(decision []byte) error {
	_, err := c.ExecContext(context.Background(), c.fill(branchsql.InsertMarker,
		"'"+c.name.ID().String()+"'", fmt.Sprintf("X'%x'", decision)))
	return err
}

func (c *delegateClient) branch() participant.Branch {
	return participant.Branch{Name: c.name, Evidence: c.evidence}
}

// delegateWorld is a server whose database bank is a delegate, with its adapter.
type delegateWorld struct {
	*mariahost.Server
	*mysql.Resource
	fence txn.Fence
}

func (w delegateWorld) begin(t *testing.T) *delegateClient {
	t.Helper()
	name := newName()
	return beginDelegate(connect(t, w.Server, "app", "bank"), name, name.String())
}

func (w delegateWorld) mark(t *testing.T) *delegateClient {
	t.Helper()
	c := w.begin(t)
	if err := c.insertMarker(txn.AppendDecision(nil, nil)); err != nil {
		t.Fatal(err)
	}
	return c
}

func (w delegateWorld) commit(t *testing.T) participant.Branch {
	t.Helper()
	c := w.mark(t)
	c.run(branchsql.Commit)
	return c.branch()
}

// change runs a statement as root, and another one at the end of the test.
func (w delegateWorld) change(t *testing.T, do, undo string) {
	t.Helper()
	root := connect(t, w.Server, "root", "bank")
	root.run(do)
	t.Cleanup(func() { root.run(undo) })
}

func (w delegateWorld) list(t *testing.T) participant.Listing {
	t.Helper()
	l, err := w.List(t.Context(), w.fence)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestDelegate(t *testing.T) {
	s := startServer(t, "delegate", "log-bin=binlog", "server_id=5", "sync_binlog=1")
	for _, c := range []struct {
		name string
		run  func(*testing.T, delegateWorld)
	}{
		{"marker needs durable settings", testMarkerNeedsDurability},
		{"marker needs the session's lock", testMarkerNeedsLock},
		{"unsynced server does not decide", testUnsyncedDoesNotDecide},
		{"unreadable marker is held", testUnreadableMarkerIsHeld},
		{"decision follows a sync", testDecisionFollowsSync},
		{"paused client is killed", testPausedClientIsKilled},
		{"backup delays the decision", testBackupDelaysDecision},
		{"markers are found and removed", testMarkersBesideOpenMarker},
		{"commit advances the position", testCommitAdvancesPosition},
		{"outcomes are proven and recalled", testProveAndRecall},
		{"doctor names XA", testDoctorNamesXA},
		{"undone opt-in still decides", testUndoneOptIn},
		{"replica writes no marker", testReplicaWritesNoMarker},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.run(t, delegateWorld{s, openResource(t, config(s)), newFence()})
		})
	}
}

// unsyncedSettings has pairs of a setting that can lose a commit, and its usual value.
var unsyncedSettings = [][2]string{{"sync_binlog = 0", "sync_binlog = 1"},
	{"innodb_flush_log_at_trx_commit = 2", "innodb_flush_log_at_trx_commit = 1"}}

// The settings change before the branch begins, so the fingerprint does not reveal them.
func testMarkerNeedsDurability(t *testing.T, w delegateWorld) {
	for _, s := range append(unsyncedSettings, [2]string{"read_only = 1", "read_only = 0"}) {
		t.Run(s[0], func(t *testing.T) {
			w.change(t, "SET GLOBAL "+s[0], "SET GLOBAL "+s[1])
			name := newName()
			// A privileged account may write to a read-only server.
			c := beginDelegate(connect(t, w.Server, "root", "bank"), name, name.String())
			if err := c.insertMarker([]byte{1, 0}); xabranch.Number(err) != branchsql.CheckFailed {
				t.Errorf("insert of the marker: %v", err)
			}
			c.run(branchsql.Rollback)
		})
	}
}

// After a restart, a new session can have the ID and the fingerprint of the old session.
func testMarkerNeedsLock(t *testing.T, w delegateWorld) {
	c := w.begin(t)
	c.run("DO RELEASE_ALL_LOCKS()")
	if err := c.insertMarker([]byte{1, 0}); xabranch.Number(err) != branchsql.CheckFailed {
		t.Errorf("insert of the marker: %v", err)
	}
}

func testUnsyncedDoesNotDecide(t *testing.T, w delegateWorld) {
	committed, open := w.commit(t), w.begin(t).branch()
	for _, s := range unsyncedSettings {
		t.Run(s[0], func(t *testing.T) {
			w.change(t, "SET GLOBAL "+s[0], "SET GLOBAL "+s[1])
			standing(t, w.Decide, w.fence, committed, txn.StandingUnknown)
			standing(t, w.Decide, w.fence, open, txn.StandingUnknown)
		})
	}
	standing(t, w.Decide, w.fence, committed, txn.StandingCommitted)
}

func testUnreadableMarkerIsHeld(t *testing.T, w delegateWorld) {
	b, root := w.commit(t), connect(t, w.Server, "root", "bank")
	where := " WHERE txid = '" + b.Name.ID().String() + "'"
	if got := root.ask("SELECT decision FROM gavel.marker" + where); got != "0100" {
		t.Errorf("the stored decision is %q", got)
	}
	for _, text := range []string{"''", "'0100zz'", "'0200'"} {
		root.run("UPDATE gavel.marker SET decision = " + text + where)
		standing(t, w.Decide, w.fence, b, txn.StandingHeld)
	}
}

func testDecisionFollowsSync(t *testing.T, w delegateWorld) {
	const writes = "SELECT writes FROM gavel.identity"
	b, root := w.commit(t), connect(t, w.Server, "root", "bank")
	standing(t, w.Decide, w.fence, b, txn.StandingCommitted)
	before := root.ask(writes)
	standing(t, w.Decide, w.fence, b, txn.StandingCommitted)
	if root.ask(writes) == before {
		t.Error("the adapter answered from a marker without a write of its own")
	}
}

func testPausedClientIsKilled(t *testing.T, w delegateWorld) {
	marked, granted, early, busy := w.mark(t), w.begin(t), w.begin(t), w.mark(t)
	root := connect(t, w.Server, "root", "bank")
	root.run("DO GET_LOCK('gate', 0)")
	waited := make(chan error, 1)
	go func() {
		_, err := busy.ExecContext(t.Context(), "DO GET_LOCK('gate', 600)")
		waited <- err
	}()
	await(t, "the waiting statement to be older than the limit", func() bool {
		return root.ask("SELECT COUNT(*) FROM information_schema.processlist WHERE time >= 2 AND "+
			"id = IS_USED_LOCK('"+busy.name.String()+"')") == "1"
	})
	standing(t, w.Decide, w.fence, busy.branch(), txn.StandingUnknown)
	standing(t, w.Decide, w.fence, marked.branch(), txn.StandingUnknown)
	standing(t, w.Decide, w.fence, granted.branch(), txn.StandingRolledBack)
	standing(t, w.Rollback, w.fence, participant.Branch{Name: early.name}, txn.StandingGone)
	for _, c := range []*delegateClient{marked, granted, early} {
		await(t, "the paused session to end", func() bool {
			return root.ask("SELECT IS_FREE_LOCK('"+c.name.String()+"')") == "1"
		})
	}
	await(t, "the abort marker", func() bool {
		found, err := w.Decide(t.Context(), w.fence, []participant.Branch{marked.branch()})
		return err == nil && found[0].Standing == txn.StandingRolledBack
	})
	root.run("DO RELEASE_LOCK('gate')")
	if err := <-waited; err != nil {
		t.Fatalf("the session that was not idle: %v", err)
	}
	busy.run(branchsql.Commit)
	standing(t, w.Decide, w.fence, busy.branch(), txn.StandingCommitted)
}

func testBackupDelaysDecision(t *testing.T, w delegateWorld) {
	committed, open := w.commit(t), participant.Branch{Name: newName()}
	standing(t, w.Decide, w.fence, committed, txn.StandingCommitted)
	backup := connect(t, w.Server, "root", "bank")
	backup.run("FLUSH TABLES WITH READ LOCK")
	standing(t, w.Decide, w.fence, open, txn.StandingUnknown)
	if err := w.RemoveMarkers(t.Context(), w.fence, []txn.ID{committed.Name.ID()}); err != nil {
		t.Errorf("removal behind the lock: %v", err)
	}
	backup.run("UNLOCK TABLES")
	standing(t, w.Decide, w.fence, open, txn.StandingRolledBack)
	standing(t, w.Decide, w.fence, committed, txn.StandingCommitted)
}

func testMarkersBesideOpenMarker(t *testing.T, w delegateWorld) {
	first, open, last := w.commit(t).Name.ID(), w.mark(t), w.commit(t).Name.ID()
	aborted := participant.Branch{Name: newName()}
	standing(t, w.Decide, w.fence, aborted, txn.StandingRolledBack)
	found, err := w.FindMarkers(t.Context(), w.fence,
		[]txn.ID{first, open.name.ID(), last, aborted.Name.ID()})
	if err != nil || !slices.Equal(found, []txn.ID{first, last}) {
		t.Errorf("found %v, %v", found, err)
	}
	neighbour := openResource(t, mysql.Config{Name: "other", DSN: w.DSN("gavel", "other")})
	w.change(t, "INSERT INTO gavel.branch (name, db, connection, user) VALUES "+
		"(CONCAT('delegate.', CRC32('other')), 'other', 0, '')",
		"DELETE FROM gavel.branch WHERE name = CONCAT('delegate.', CRC32('other'))")
	l, err := neighbour.List(t.Context(), w.fence)
	if err != nil || !l.Delegate || len(l.Markers) > 0 {
		t.Errorf("another delegate of the server lists %+v, %v", l, err)
	}
	if err := w.RemoveMarkers(t.Context(), w.fence, w.list(t).Markers); err != nil {
		t.Fatal(err)
	}
	if left := w.list(t).Markers; len(left) > 0 {
		t.Errorf("markers stay beside an uncommitted marker: %v", left)
	}
}

func testCommitAdvancesPosition(t *testing.T, w delegateWorld) {
	before := w.list(t).Position
	w.commit(t)
	if after := w.list(t).Position; !before.Before(after) {
		t.Errorf("position %v after a commit, and %v before it", after, before)
	}
}

func testProveAndRecall(t *testing.T, w delegateWorld) {
	committed, lost, aborted := w.commit(t), w.commit(t), participant.Branch{Name: newName()}
	standing(t, w.Decide, w.fence, aborted, txn.StandingRolledBack)
	proofs, err := w.Prove(t.Context(), []txn.ID{committed.Name.ID(), aborted.Name.ID()})
	want := []participant.Proof{{ID: committed.Name.ID(), Committed: true}, {ID: aborted.Name.ID()},
		{ID: committed.Name.ID(), Branch: 1, Committed: true}}
	if err != nil || !slices.Equal(proofs, want) {
		t.Errorf("proofs %+v, %v", proofs, err)
	}
	connect(t, w.Server, "root", "bank").
		run("DELETE FROM gavel.branch WHERE name = '" + lost.Name.String() + "'")
	found, err := w.Recall(t.Context(), []participant.Branch{committed, lost})
	if err != nil || found[0].Standing != txn.StandingCommitted ||
		found[1].Standing != txn.StandingRolledBack {
		t.Errorf("recalled %+v, %v", found, err)
	}
}

// warnings returns whether the database is a delegate, and the text of its warnings.
func (w delegateWorld) warnings(t *testing.T) (isDelegate bool, text string) {
	t.Helper()
	d, err := w.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range d.Checks {
		if c.Level != participant.LevelOK {
			text += c.What + "\n"
		}
	}
	return d.Delegate, text
}

func testDoctorNamesXA(t *testing.T, w delegateWorld) {
	const shift = "UPDATE gavel.branch SET made = made %s INTERVAL 5 MINUTE WHERE name = " +
		branchsql.OptInName
	w.change(t, fmt.Sprintf(shift, "-"), fmt.Sprintf(shift, "+"))
	w.commit(t)
	if isDelegate, text := w.warnings(t); !isDelegate || strings.Contains(text, "XA") ||
		strings.Contains(text, "ALTER TABLE") {
		t.Errorf("delegate: %v, warnings: %s", isDelegate, text)
	}
	standing(t, w.Commit, w.fence, prepared(t, w.Server, "bank"), txn.StandingCommitted)
	if isDelegate, text := w.warnings(t); !isDelegate || !strings.Contains(text, xaRisks) ||
		!strings.Contains(text, "within the last hour: app@localhost") {
		t.Errorf("after an XA branch, delegate: %v, warnings: %s", isDelegate, text)
	}
	w.change(t, "RENAME TABLE gavel.marker TO gavel.away",
		"RENAME TABLE gavel.away TO gavel.marker")
	if isDelegate, text := w.warnings(t); isDelegate || w.list(t).Delegate ||
		!strings.Contains(text, "gavel.marker cannot be used") {
		t.Errorf("without the table, delegate: %v, warnings: %s", isDelegate, text)
	}
	_, err := w.Decide(t.Context(), w.fence, []participant.Branch{{Name: newName()}})
	if !errors.Is(err, participant.ErrNoMarkers) {
		t.Errorf("decision without the table: %v", err)
	}
}

func testUndoneOptIn(t *testing.T, w delegateWorld) {
	w.list(t)
	b, all := w.commit(t), xabranch.MarkerSchema("bank")
	w.change(t, "DELETE FROM gavel.branch WHERE name = CONCAT('delegate.', CRC32('bank'))",
		all[len(all)-1])
	if isDelegate, text := w.warnings(t); isDelegate || !strings.Contains(text, xaRisks) {
		t.Errorf("delegate: %v, warnings: %s", isDelegate, text)
	}
	standing(t, w.Decide, w.fence, b, txn.StandingCommitted)
	if l := w.list(t); l.Delegate || !slices.Contains(l.Markers, b.Name.ID()) {
		t.Errorf("listing %+v", l)
	}
}

// A new server_id stands for a promoted replica that has all commits.
func testReplicaWritesNoMarker(t *testing.T, w delegateWorld) {
	committed, c := w.commit(t), w.begin(t)
	c.run(branchsql.Rollback)
	w.change(t, "SET GLOBAL server_id = 6", "SET GLOBAL server_id = 5")
	replica := openResource(t, config(w.Server))
	standing(t, replica.Decide, w.fence, committed, txn.StandingCommitted)
	found := standing(t, replica.Decide, w.fence, c.branch(), txn.StandingHeld)
	if proofs, err := replica.Prove(t.Context(), []txn.ID{c.name.ID()}); len(proofs) > 0 ||
		err != nil || found.Evidence.Identity == c.evidence.Identity {
		t.Errorf("evidence %+v, proofs %v, %v", found.Evidence, proofs, err)
	}
}
