//go:build integration || soak

package released

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// TestStoredWitness: a witness still refuses a log that is older than one it saw before the
// update.
func TestStoredWitness(t *testing.T) {
	const name = "gavel-witness"
	stored{
		file: "witness.txt",
		make: func(t *testing.T) string {
			dir := t.TempDir()
			must(t, witness.In(dir).Hello(t.Context(), fence()))
			must(t, witness.In(dir).Hello(t.Context(), txn.Fence{Log: adopted, Epoch: 8, LSN: 50}))
			return hexText(map[string][]byte{name: []byte(load(t, filepath.Join(dir, name)))})
		},
		tell: func(t *testing.T, store string) (result string) {
			dir := t.TempDir()
			for name, data := range fromHex(t, store) {
				save(t, filepath.Join(dir, name), string(data))
			}
			for _, f := range []txn.Fence{{Log: ours, Epoch: 2, LSN: 1000},
				{Log: ours, Epoch: 4, LSN: 999}, {Log: ours, Epoch: 4, LSN: 1000},
				{Log: ours, Epoch: 3, LSN: 2000}, {Log: adopted, Epoch: 7, LSN: 50}} {
				err := witness.In(dir).Hello(t.Context(), f)
				result += fmt.Sprintf(
					"log %s, epoch %d at %d = accepted %t, fenced %t, set back %t\n",
					f.Log, f.Epoch, f.LSN, err == nil, errors.Is(err, participant.ErrFenced),
					errors.Is(err, participant.ErrRegression))
			}
			return result
		},
		damage: []planted{{"-- " + name, "-- other", "epoch 2 at 1000 was accepted false"}},
	}.check(t)
}

// TestStoredWitnessTable: the witness in a database keeps its position, and only moves forward.
func TestStoredWitnessTable(t *testing.T) {
	raise := func(t *testing.T, dsn string, fences ...txn.Fence) (result string) {
		r, err := postgres.Open(t.Context(), postgres.Config{Name: "a", DSN: dsn + "&user=gavel"})
		must(t, err)
		defer r.Close()
		for _, f := range fences {
			seen, err := r.RaiseWitness(t.Context(), f)
			result += fmt.Sprintf("epoch %d at %d = leaves epoch %d at %d, error %v\n", f.Epoch,
				f.LSN, seen.Fence.Epoch, seen.Fence.LSN, err)
		}
		return result
	}
	stored{
		file: "pgwitness.sql",
		make: func(t *testing.T) string {
			dsn := newDatabase(t, strings.Join(pgbranch.WitnessSchema("gavel"), ";\n"))
			raise(t, dsn, fence())
			return dumpPostgres(t, dsn)
		},
		tell: func(t *testing.T, store string) string {
			return raise(t, newDatabase(t, store), txn.Fence{Log: ours, Epoch: 2, LSN: 1000},
				txn.Fence{Log: ours, Epoch: 4, LSN: 999}, txn.Fence{Log: ours, Epoch: 4, LSN: 1001})
		},
		damage: []planted{{ours.String(), adopted.String(), "epoch 2 at 1000 was leaves epoch 3"}},
	}.check(t)
}

// TestStoredAdoption: witnesses in a file and in a database still refuse the original of a log that
// a release has adopted.
func TestStoredAdoption(t *testing.T) {
	const name = "gavel-witness"
	greet := func(t *testing.T, dir, dsn string, f txn.Fence) string {
		r, err := postgres.Open(t.Context(), postgres.Config{Name: "a", DSN: dsn + "&user=gavel"})
		must(t, err)
		defer r.Close()
		seen, err := r.RaiseWitness(t.Context(), f)
		must(t, err)
		err = witness.In(dir).Hello(t.Context(), f)
		return fmt.Sprintf("the table = replaced %t\nthe file = replaced %t\n",
			adoption.IsFinal(seen.Fence), errors.Is(err, adoption.ErrReplaced))
	}
	stored{
		file: "adoption.txt",
		make: func(t *testing.T) string {
			dir := t.TempDir()
			dsn := newDatabase(t, strings.Join(pgbranch.WitnessSchema("gavel"), ";\n"))
			greet(t, dir, dsn, adoption.FinalFence(ours))
			return hexText(map[string][]byte{name: []byte(load(t, filepath.Join(dir, name)))}) +
				"-- sql --\n" + dumpPostgres(t, dsn)
		},
		tell: func(t *testing.T, store string) string {
			dir := t.TempDir()
			text, sql, _ := strings.Cut(store, "-- sql --\n")
			for name, data := range fromHex(t, text) {
				save(t, filepath.Join(dir, name), string(data))
			}
			return greet(t, dir, newDatabase(t, sql), fence())
		},
		damage: []planted{{"-- " + name, "-- other", "the file was replaced true"},
			{"4294967295", "4", "the table was replaced true"}},
	}.check(t)
}

// TestStoredMove: a directory whose log a release has moved elsewhere still names that place.
func TestStoredMove(t *testing.T) {
	const marker = "MOVED"
	stored{
		file: "moved.txt",
		make: func(t *testing.T) string {
			dir := testdb.Log(t)
			_, err := txlog.MoveAway(vfs.OS(), dir, "etcd://node-1:2379/gavel")
			must(t, errors.Join(err, txlog.MovedAway(vfs.OS(), dir)))
			return hexText(map[string][]byte{marker: []byte(load(t, filepath.Join(dir, marker)))})
		},
		tell: func(t *testing.T, store string) string {
			_, err := txlog.Open(txlog.Options{FS: place(t, fromHex(t, store)), Dir: logDir})
			return "opening = " + describeRefusal(err) + "\n"
		},
		damage: []planted{{"-- " + marker, "-- other", "opening was refused: moved"}},
	}.check(t)
}
