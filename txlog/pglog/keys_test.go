//go:build integration || soak

package pglog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func TestKeyStoreReadsWhatWasWritten(t *testing.T) {
	const row, call = 8120, 32 * 8120
	db := newKeyDB(t, shared)
	s := db.takeKeyStore()
	for i, size := range []int{1, row, row + 1, call, 2*call + 5} {
		content := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(content)
		db.write(s, uint64(i), string(content))
		db.wantTable(uint64(i), string(content))
		r, err := s.Open(t.Context(), uint64(i))
		db.must(err)
		for _, off := range []int{0, row - 4096, row - 1, row, call - 1, size - 4096, size - 1} {
			if off < 0 {
				continue
			}
			b := make([]byte, 4096)
			err := r.ReadAt(t.Context(), b, int64(off))
			if off+len(b) > size && !errors.Is(err, keytable.ErrTruncated) ||
				off+len(b) <= size && (err != nil || !bytes.Equal(b, content[off:off+len(b)])) {
				t.Errorf("read at %d of %d bytes: %v", off, size, err)
			}
		}
	}
	reader := db.dial().Store()
	_, err := reader.KeyStore(db.log+1).Open(t.Context(), 1)
	if !errors.Is(err, keytable.ErrMissing) {
		t.Errorf("a table of another log: %v", err)
	}
	if reader.KeyStore(db.log).Keep(t.Context(), nil) == nil ||
		reader.KeyStore(db.log).Write(t.Context(), 1, strings.NewReader("x")) == nil {
		t.Error("a process without the log changes its tables")
	}
}

func TestKeyStoreRefusesDeposedOwner(t *testing.T) {
	db := newKeyDB(t, shared)
	old := db.takeKeyStore()
	db.write(db.takeKeyStore(), 1, "new")
	writeErr := old.Write(t.Context(), 1, strings.NewReader("old"))
	keepErr := old.Keep(t.Context(), nil)
	db.wantTable(1, "new")
	if !errors.Is(writeErr, txlog.ErrDeposed) || !errors.Is(keepErr, txlog.ErrDeposed) {
		t.Errorf("the old owner writes: %v; and removes: %v", writeErr, keepErr)
	}
}

// readerFunc lets a test act between two calls of a Write.
type readerFunc func() error

func (f readerFunc) Read([]byte) (int, error) { return 0, f() }

// The last call of the old owner passes the fence, and commits after the new owner's.
func TestKeyStoreIgnoresWriteThatEndsLate(t *testing.T) {
	db := newKeyDB(t, shared)
	old := db.takeKeyStore()
	begun, locked, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- old.Write(t.Context(), 1, io.MultiReader(readerFunc(func() error {
			close(begun)
			<-locked
			return io.EOF
		}), strings.NewReader("old")))
	}()
	<-begun
	release := db.hold(`SELECT FROM gavel.log_keys FOR UPDATE`)
	close(locked)
	testmain.Await(t, "the old owner waits", func() bool {
		return db.queryInt(`SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
			AND wait_event_type = 'Lock' AND query LIKE 'UPDATE gavel.log_keys %'`) == 1
	})
	next := db.takeKeyStore()
	db.write(next, 1, "new")
	// A locked slot does not delay this, and stays.
	db.must(next.Keep(t.Context(), []uint64{1}))
	release()
	db.must(<-ended)
	db.wantTable(1, "new")
	db.must(next.Keep(t.Context(), []uint64{1}))
	db.wantTable(1, "new")
	if n := db.queryInt(`SELECT count(id) FROM gavel.log_keys`); n != 1 {
		t.Errorf("%d slots are in use", n)
	}
}

func TestKeyStoreIgnoresInterruptedWrite(t *testing.T) {
	db := newKeyDB(t, shared)
	s := db.takeKeyStore()
	db.write(s, 1, "whole")
	content := io.MultiReader(bytes.NewReader(make([]byte, 300_000)),
		iotest.ErrReader(io.ErrClosedPipe))
	if err := s.Write(t.Context(), 1, content); !errors.Is(err, io.ErrClosedPipe) {
		t.Fatal(err)
	}
	db.wantTable(1, "whole")
}

// The statements of a table arrive once more when its slot has another one.
func TestKeyStoreSurvivesLateRemoval(t *testing.T) {
	db := newKeyDB(t, shared)
	s := db.takeKeyStore()
	db.write(s, 1, "first")
	id := db.queryInt(`SELECT id FROM gavel.log_keys`)
	stale, err := s.Open(t.Context(), 1)
	db.must(err)
	db.must(s.Keep(t.Context(), nil))
	db.write(s, 2, "second")
	staleErr := stale.ReadAt(t.Context(), make([]byte, 5), 0)
	db.exec(fmt.Sprintf(`SELECT gavel.log_keys_remove(%d); SELECT gavel.log_keys_write(1, %[1]d, 0,
		'first')`, id))
	db.wantTable(2, "second")
	if !errors.Is(staleErr, keytable.ErrTruncated) {
		t.Errorf("read a table whose slot has another one: %v", staleErr)
	}
	if n := db.queryInt(`SELECT count(*) FROM gavel.log_keys_1`); n != 1 {
		t.Errorf("the slot has %d rows", n)
	}
}

func TestKeyStoreStopsAtAnotherServer(t *testing.T) {
	db := newKeyDB(t, shared)
	s := db.takeKeyStore()
	db.write(s, 1, "first")
	db.exec(`UPDATE gavel.log_head SET system = system + 1`)
	err := s.Keep(t.Context(), nil)
	db.wantTable(1, "first")
	if _, ok := errors.AsType[*pglog.StoppedError](err); !ok {
		t.Errorf("remove at another server: %v", err)
	}
}

// A primary that was replaced lacks the newer tables, and no standby confirms its commits.
func TestKeyStoreBelievesNoReplacedPrimary(t *testing.T) {
	server := startKeyServer(t, nil)
	db := newKeyDB(t, server)
	log, err := db.dial().Store().Open(t.Context(), txlog.Events{})
	db.must(err)
	db.write(log.KeyStore(), 1, "first")
	db.must(log.Close())
	r, err := db.dial().Store().KeyStore(db.log).Open(t.Context(), 1)
	db.must(err)
	db.exec(`TRUNCATE gavel.log_keys_1`)
	db.must(server.Configure(t.Context(), map[string]string{"synchronous_standby_names": "gone"}))
	db.must(server.Restart(t.Context()))
	db.admin = db.connect()
	// The checkpointer is the process that makes commits wait for standbys.
	db.exec(`CHECKPOINT`)
	other := db.dial().Store().KeyStore(db.log)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answers := make(chan error, 2)
	go func() { answers <- r.ReadAt(ctx, make([]byte, 5), 0) }()
	go func() {
		_, err := other.Open(ctx, 2)
		answers <- err
	}()
	testmain.Await(t, "both calls wait for the standby", func() bool {
		return len(answers) > 0 || db.countWaits("SyncRep") == 2
	})
	cancel()
	for range 2 {
		if err := <-answers; !errors.Is(err, context.Canceled) {
			t.Errorf("the replaced primary is believed: %v", err)
		}
	}
}

// An old prepared transaction keeps VACUUM from removing deleted rows.
func TestKeyStoreFreesSpaceBesidePreparedTransaction(t *testing.T) {
	db := newKeyDB(t, shared)
	db.exec(`BEGIN; SELECT pg_current_xact_id(); PREPARE TRANSACTION 'beside keys'`)
	defer db.exec(`ROLLBACK PREPARED 'beside keys'`)
	s := db.takeKeyStore()
	content := strings.Repeat("k", 100_000)
	var steady int64
	for n := uint64(1); n <= 8; n++ {
		db.write(s, n, content)
		db.must(s.Keep(t.Context(), []uint64{n - 1, n}))
		if n == 3 {
			steady = db.slotBytes()
		}
	}
	if now := db.slotBytes(); now > steady {
		t.Fatalf("the tables have grown from %d to %d bytes", steady, now)
	}
	// pg_dump holds such a lock.
	release := db.hold(`LOCK gavel.log_keys_1, gavel.log_keys_2, gavel.log_keys_3
		IN ACCESS SHARE MODE`)
	db.must(s.Keep(t.Context(), nil))
	release()
	db.must(s.Keep(t.Context(), nil))
	if now := db.slotBytes(); now != 3*8192 {
		t.Errorf("three empty slots take %d bytes", now)
	}
}
