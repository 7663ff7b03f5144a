//go:build integration || soak

package pgsession_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/txn"
)

// TestFirstQueryTakesSnapshot, and the tag with it. Until then the session's name stands in.
func TestFirstQueryTakesSnapshot(t *testing.T) {
	n := newName()
	b := attach(t, start(t, nil), n, session.Options{})
	exec(t, b, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
	exec(t, b, "LOCK effects IN ROW SHARE MODE")
	key := query(t, `INSERT INTO effects SELECT application_name FROM pg_stat_activity
		WHERE application_name = 'gavel `+n.ID().String()+`' RETURNING key`)
	exec(t, b, `SELECT 1 / count(*) FROM effects, pg_locks WHERE key = $1 AND locktype = 'advisory'
		AND pid = pg_backend_pid() AND current_setting('application_name') = 'gavel sql'`, key)
}

// TestSerializableLockIsRefusedBeforeSnapshot: the tag can come first only if the level is known.
func TestSerializableLockIsRefusedBeforeSnapshot(t *testing.T) {
	const lock, level = "LOCK effects", "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"
	s := start(t, nil)
	for want, texts := range map[txn.Vote][2]string{
		txn.VoteYes: {level, lock}, txn.VoteNo: {lock, level},
	} {
		n := newName()
		b := attach(t, s, n, session.Options{})
		exec(t, b, texts[0])
		exec(t, b, texts[1])
		v := vote(t, s, n)
		if v.Vote != want {
			t.Errorf("%q: %+v, want %v", texts, v, want)
		}
		finish(t, s, n, v, false)
	}
}
