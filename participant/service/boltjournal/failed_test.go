package boltjournal

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/service"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// TestAFailedDiskEndsTheJournal: after a commit of unknown result nothing is answered any more, and
// the file opened again tells what became of it.
func TestAFailedDiskEndsTheJournal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "journal")
	j, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	disk := errors.New("the disk is gone")
	j.dbUpdate = func(f func(*bbolt.Tx) error) error { return errors.Join(j.db.Update(f), disk) }
	put := func(_ context.Context, tx service.Tx) error { return tx.Put([]byte("k"), []byte("v")) }
	err = j.Update(t.Context(), put)
	if !errors.Is(err, ErrFailed) || !errors.Is(err, disk) {
		t.Errorf("a commit of unknown result: %v, want ErrFailed", err)
	}
	j.dbUpdate = j.db.Update
	look := j.View(t.Context(), func(service.Tx) error { return nil })
	err = j.Update(t.Context(), put)
	if !errors.Is(err, ErrFailed) || !errors.Is(look, ErrFailed) {
		t.Errorf("a later write: %v, a look: %v, want ErrFailed", err, look)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if j, err = Open(path); err != nil {
		t.Fatal(err)
	}
	err = j.View(t.Context(), func(tx service.Tx) error {
		v, err := tx.Get([]byte("k"))
		if string(v) != "v" {
			t.Errorf("the entry is %q", v)
		}
		return err
	})
	if err := errors.Join(err, j.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestFullDiskPasses: a write that a full disk refuses changes nothing, and the journal goes on
// once there is room.
func TestFullDiskPasses(t *testing.T) {
	j, err := Open(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	full := &fs.PathError{Op: "write", Path: "journal", Err: syscall.ENOSPC}
	j.dbUpdate = func(f func(*bbolt.Tx) error) error {
		err := j.db.Update(func(tx *bbolt.Tx) error { return errors.Join(f(tx), full) })
		if err != nil {
			return full
		}
		return nil
	}
	put := func(_ context.Context, tx service.Tx) error { return tx.Put([]byte("k"), []byte("v")) }
	if err := j.Update(t.Context(), put); errors.Is(err, ErrFailed) || !errors.Is(err, full) {
		t.Errorf("a full disk: %v", err)
	}
	j.dbUpdate = j.db.Update
	if err := j.Update(t.Context(), put); err != nil {
		t.Errorf("with room: %v", err)
	}
}
