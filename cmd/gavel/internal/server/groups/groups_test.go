package groups

import (
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// newRunner has one resource, to which nothing connects.
func newRunner(t *testing.T) *Runner {
	r := New(nil, []resource.Opened{{Name: "a",
		SQL: &resource.Target{Database: dsn.Database{
			DSN: "postgres://app@" + testmain.RefusingAddr(t) + "/a"}},
		Identity: func() txn.Identity { return txn.Identity{System: 1, Database: 1} }}}, 0)
	t.Cleanup(r.Close)
	return r
}

// wantEntry enters the nth group of a client, and returns the function that leaves it.
func wantEntry(t *testing.T, r *Runner, want txn.Reason, key clientKey, n, size int) func() {
	t.Helper()
	_, leave, err := r.enter(groupID{principal: key.principal, resources: "a",
		identities: fmt.Sprint(n)}, key, size)
	if txn.ReasonOf(err) != want {
		t.Fatalf("group %d of %v: %v, want %q", n, key, err, want)
	}
	return leave
}

func TestKeyHasOneRequestAtATime(t *testing.T) {
	r := newRunner(t)
	leave := wantEntry(t, r, "", clientKey{"ann", "k"}, 0, 1)
	wantEntry(t, r, txn.ReasonKeyBusy, clientKey{"ann", "k"}, 1, 1)
	wantEntry(t, r, "", clientKey{"bob", "k"}, 0, 1)
	leave()
	wantEntry(t, r, "", clientKey{"ann", "k"}, 0, 1)
	r.Close()
	wantEntry(t, r, txn.ReasonShutdown, clientKey{}, 0, 1)
}

func TestGroupsAndBytesAreBounded(t *testing.T) {
	r, ann := newRunner(t), clientKey{principal: "ann"}
	leave := wantEntry(t, r, "", ann, 0, maxBytes)
	wantEntry(t, r, txn.ReasonOverloaded, ann, 0, 1)
	for n := 1; n < maxGroupsOfClient; n++ {
		wantEntry(t, r, "", ann, n, 1)
	}
	wantEntry(t, r, txn.ReasonOverloaded, ann, maxGroupsOfClient, 1)
	for n := maxGroupsOfClient; n < maxGroups; n++ {
		wantEntry(t, r, "", clientKey{}, n, 1)
	}
	wantEntry(t, r, txn.ReasonOverloaded, clientKey{principal: "bob"}, 0, 1)
	leave()
	wantEntry(t, r, "", clientKey{principal: "bob"}, 0, 1)
	if len(r.groups) != maxGroups {
		t.Errorf("%d groups", len(r.groups))
	}
}
