//go:build integration || soak

package released

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/participant/service"
	"github.com/gavel-tx/gavel/participant/service/boltjournal"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// then is the time at which all of it happens: what is remembered for a day is remembered still.
func then() time.Time { return time.Unix(1_800_000_000, 0) }

// TestStoredKV: what a release has stored, prepared and remembered in a kv store is there.
func TestStoredKV(t *testing.T) {
	open := func(t *testing.T, dir string) *kv.Store {
		s, err := kv.Open(kv.Config{Dir: dir, Now: then})
		must(t, err)
		return s
	}
	stored{
		file: "kv.txt",
		make: func(t *testing.T) string {
			dir := t.TempDir()
			s := open(t, dir)
			greet(t, s)
			put := func(no txn.BranchNo, ops ...kv.Op) {
				if _, err := s.Apply(t.Context(), branch(no).Name, 1, ops); err != nil {
					t.Fatal(err)
				}
			}
			put(committed, kv.Op{Kind: kv.OpPut, Key: []byte("apples"), Value: []byte("100")})
			put(rolledBack, kv.Op{Kind: kv.OpPut, Key: []byte("pears"), Value: []byte("1")})
			put(toCommit, kv.Op{Kind: kv.OpAdd, Key: []byte("plums"), Delta: 30},
				kv.Op{Kind: kv.OpRead, Key: []byte("grapes")})
			put(toRollBack, kv.Op{Kind: kv.OpDelete, Key: []byte("cherries")})
			put(inOnePhase, kv.Op{Kind: kv.OpPut, Key: []byte("figs"), Value: []byte("5")})
			votes := leave(t, s)
			must(t, s.Close())
			return hexText(map[string][]byte{"votes": votes,
				"kv.db": []byte(load(t, filepath.Join(dir, "kv.db")))})
		},
		tell: func(t *testing.T, store string) string {
			dir, parts := t.TempDir(), fromHex(t, store)
			save(t, filepath.Join(dir, "kv.db"), string(parts["kv.db"]))
			s := open(t, dir)
			defer s.Close()
			told := fmt.Sprintf("identity = %s\n", s.Identity()) + finish(t, s, parts["votes"])
			keys := [][]byte{[]byte("apples"), []byte("pears"), []byte("plums"), []byte("figs")}
			entries, err := s.Get(t.Context(), keys)
			must(t, err)
			for _, e := range entries {
				told += fmt.Sprintf("value of %s = %q\n", e.Key, e.Value)
			}
			return told
		},
	}.check(t)
}

// clerk is a service that writes down what it is asked to do.
type clerk struct{ done strings.Builder }

func (c *clerk) Prepare(context.Context, txn.Name) (participant.Vote, error) {
	return service.Yes(), nil
}

func (c *clerk) Commit(_ context.Context, name txn.Name) error {
	fmt.Fprintf(&c.done, "the service commits %s = asked\n", name)
	return nil
}

func (c *clerk) Rollback(_ context.Context, name txn.Name) error {
	fmt.Fprintf(&c.done, "the service rolls back %s = asked\n", name)
	return nil
}

// work opens a service over a journal, and works in the branches that are to be prepared.
func work(t *testing.T, journal service.Journal) *service.Resource {
	t.Helper()
	r, err := service.Open(service.Config{Service: &clerk{}, Journal: journal, Now: then})
	must(t, err)
	greet(t, r)
	for _, no := range []txn.BranchNo{committed, rolledBack, toCommit, toRollBack} {
		err := r.Work(t.Context(), branch(no).Name, 1, func(context.Context) error { return nil })
		must(t, err)
	}
	return r
}

// goOn opens a service over a journal that was left, and finishes its branches.
func goOn(t *testing.T, journal service.Journal, votes []byte) string {
	t.Helper()
	c := &clerk{}
	r, err := service.Open(service.Config{Service: c, Journal: journal, Now: then})
	must(t, err)
	told := fmt.Sprintf("identity = %s\n", r.Identity()) + finish(t, r, votes)
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	return told + c.done.String()
}

// TestStoredBoltJournal: a service finds in its journal what a release has written there.
func TestStoredBoltJournal(t *testing.T) {
	open := func(t *testing.T, file string) service.Journal {
		j, err := boltjournal.Open(file)
		must(t, err)
		return j
	}
	stored{
		file: "boltjournal.txt",
		make: func(t *testing.T) string {
			file := filepath.Join(t.TempDir(), "journal")
			r := work(t, open(t, file))
			votes := leave(t, r)
			must(t, r.Close())
			return hexText(map[string][]byte{"votes": votes, "journal": []byte(load(t, file))})
		},
		tell: func(t *testing.T, store string) string {
			file, parts := filepath.Join(t.TempDir(), "journal"), fromHex(t, store)
			must(t, os.WriteFile(file, parts["journal"], 0o600))
			return goOn(t, open(t, file), parts["votes"])
		},
	}.check(t)
}

// TestStoredFences: a participant still refuses a coordinator that was replaced before its update.
func TestStoredFences(t *testing.T) {
	greet := func(t *testing.T, file string, epochs ...txn.Epoch) (told string) {
		s, err := remote.NewServer(remote.Config{Resource: &bank{}, FenceFile: file})
		must(t, err)
		for _, epoch := range epochs {
			_, err := s.Hello(t.Context(), &gavelv1.HelloRequest{Fence: &gavelv1.Fence{
				LogId: ours.String(), Epoch: uint32(epoch), Lsn: fence().LSN}})
			told += fmt.Sprintf("epoch %d = %s\n", epoch, status.Code(err))
		}
		must(t, s.Close())
		return told
	}
	stored{
		file: "fences.txt",
		make: func(t *testing.T) string {
			file := filepath.Join(t.TempDir(), "fences")
			greet(t, file, fence().Epoch)
			return hexText(map[string][]byte{"fences": []byte(load(t, file))})
		},
		tell: func(t *testing.T, store string) string {
			file := filepath.Join(t.TempDir(), "fences")
			save(t, file, string(fromHex(t, store)["fences"]))
			return greet(t, file, fence().Epoch-1, fence().Epoch, fence().Epoch+1)
		},
	}.check(t)
}
