//go:build integration || soak

package pglog_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// The keys are in memory, on their way, and in small and merged tables.
func TestKeysCountAfterEachTakeover(t *testing.T) {
	db := newKeyDB(t, shared)
	var ids []txn.ID
	for range 4 {
		o := db.takeOver(coordinator.Config{KeysInMemory: 1})
		o.wantKeys(ids)
		for range 4 {
			ids = o.commitKeys(ids, 1)
			o.awaitKeysInTables(len(ids))
		}
		ids = o.commitKeys(ids, 1)
		o.wantKeys(ids)
		other := keyRequest(0)
		other.Body = []byte("other")
		if _, err := o.begin(other); txn.ReasonOf(err) != txn.ReasonKeyReused {
			t.Errorf("a key with another body: %v", err)
		}
		k, err := o.Keys(t.Context())
		if err != nil || k.Err != nil || k.Retained < len(ids) || k.Limit != 240_000_000 {
			t.Errorf("%+v, %v", k, err)
		}
		db.must(o.Close())
	}
	state, _, err := coordinator.ReadStateFrom(t.Context(), db.dial().Store())
	db.must(err)
	if tables := state.Tables(); len(tables) == 0 || tables[0].Keys < 16 {
		t.Errorf("no table was merged: %+v", tables)
	}
}

func TestExpiredKeysFreeTheirRows(t *testing.T) {
	db := newKeyDB(t, shared)
	db.takeOver(coordinator.Config{}).fillKeyTables()
	o := db.takeOver(coordinator.Config{Retention: time.Millisecond})
	testmain.Await(t, "all tables are removed", func() bool {
		return db.queryInt(`SELECT count(id) FROM gavel.log_keys`) == 0
	})
	o.commitKeys(nil, 1)
}

// While lookups get no answer, their keys are not taken for new, and appends go on.
func TestUnansweredKeyLookupIsRetryable(t *testing.T) {
	db := newKeyDB(t, shared)
	ids := db.takeOver(coordinator.Config{}).fillKeyTables()
	o := db.takeOver(coordinator.Config{CallTimeout: 100 * time.Millisecond, KeysInMemory: 1000})
	o.wantKeys(ids)
	running, err := o.begin(keyRequest(len(ids)))
	db.must(err)
	release := db.hold(`LOCK gavel.log_keys_1`)
	testmain.Await(t, "both sessions for lookups wait", func() bool {
		b, err := o.Begin(t.Context(), keyRequest(0))
		if txn.ReasonOf(err) != txn.ReasonLogUnreachable {
			t.Fatalf("a key that cannot be looked up stands for %+v, %v", b, err)
		}
		return db.countWaits("relation") == 2
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := o.Commit(ctx, txn.CommitRequest{ID: running.ID, Ack: txn.AckApplied})
	if err != nil || r.Outcome != txn.OutcomeCommitted {
		t.Fatalf("lookups delay a commit: %+v, %v", r, err)
	}
	db.exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name = 'gavel-log'`)
	release()
	ids = append(ids, running.ID)
	o.wantKeys(o.commitKeys(ids, 1))
	if k, err := o.Keys(t.Context()); err != nil || k.Err != nil {
		t.Errorf("the outage has left a fault: %+v, %v", k, err)
	}
}

func TestDamagedKeyRowsAreRefusedAndVerified(t *testing.T) {
	db := newKeyDB(t, shared)
	ids := db.takeOver(coordinator.Config{}).fillKeyTables()
	reader := db.dial().Store()
	db.exec(`CREATE TABLE rows AS TABLE gavel.log_keys_1;
		CREATE TABLE slots AS TABLE gavel.log_keys`)
	const restore = `CREATE TABLE IF NOT EXISTS gavel.log_keys_1
			(LIKE gavel.log_keys_model INCLUDING ALL);
		TRUNCATE gavel.log_keys_1; INSERT INTO gavel.log_keys_1 TABLE rows;
		UPDATE gavel.log_keys k SET size = s.size FROM slots s WHERE s.slot = k.slot`
	for _, damage := range []string{
		`UPDATE gavel.log_keys_1 SET data = set_bit(data, 40000, 1 - get_bit(data, 40000))
			WHERE part = 0`,
		`DELETE FROM gavel.log_keys_1 WHERE part = 1`,
		`DROP TABLE gavel.log_keys_1`,
		`UPDATE gavel.log_keys SET size = NULL WHERE slot = 1`,
	} {
		db.exec(damage)
		faults, err := coordinator.VerifyKeysIn(t.Context(), reader, nil)
		if err != nil || len(faults) != 1 {
			t.Fatalf("%s: verify finds %v, %v", damage, faults, err)
		}
		o := db.takeOver(coordinator.Config{KeysInMemory: 1000})
		if b, err := o.begin(keyRequest(0)); txn.ReasonOf(err) != txn.ReasonFailed {
			t.Fatalf("%s: the key stands for %+v, %v", damage, b, err)
		}
		k, err := o.Keys(t.Context())
		if err != nil || k.Err == nil ||
			errors.Is(k.Err, fs.ErrNotExist) != errors.Is(faults[0].Err, fs.ErrNotExist) {
			t.Errorf("%s: %+v, %v", damage, k, err)
		}
		db.exec(restore)
		o.wantKeys(ids)
		db.must(o.Close())
	}
	faults, err := coordinator.VerifyKeysIn(t.Context(), reader, nil)
	if err != nil || faults != nil {
		t.Errorf("after the repair: %v, %v", faults, err)
	}
}

func TestAdoptionForgetsKeysAndFreesTheirRows(t *testing.T) {
	db := newKeyDB(t, shared)
	db.takeOver(coordinator.Config{}).fillKeyTables()
	_, err := coordinator.AdoptIn(t.Context(), db.dial().Site())
	db.must(err)
	o := db.takeOver(coordinator.Config{})
	ids := o.commitKeys(nil, 4)
	testmain.Await(t, "the old log has no tables", func() bool {
		return db.queryInt(fmt.Sprint(`SELECT count(*) FROM gavel.log_keys WHERE log = `,
			int64(db.log))) == 0
	})
	o.wantKeys(ids)
}
