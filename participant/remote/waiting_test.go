package remote

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// crowded is a resource for whose branches sessions wait.
type crowded struct {
	*fake
	asked []txn.Name
}

func crowd() txn.Waiting {
	return txn.Waiting{Total: 30, Sessions: []txn.WaitingSession{{Session: "pid 7", User: "app",
		Application: "shop", Statement: "UPDATE acct", Since: 3 * time.Second}}}
}

func (c *crowded) Waiting(_ context.Context, names []txn.Name) (txn.Waiting, error) {
	c.asked = names
	return crowd(), c.err
}

func TestWaitingPasses(t *testing.T) {
	r := &crowded{fake: &fake{}}
	c, _ := over(t, r)
	names := []txn.Name{branch(1).Name, branch(2).Name}
	got, err := c.Waiting(t.Context(), names)
	if diff := cmp.Diff(crowd(), got); diff != "" || err != nil || !slices.Equal(r.asked, names) {
		t.Errorf("asked for %v: %v%s", r.asked, err, diff)
	}
	r.err = errors.New("the database is busy")
	_, err = c.Waiting(t.Context(), names)
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a failure: %v", err)
	}
	if _, err := c.Waiting(t.Context(), make([]txn.Name, txn.MaxBranches+1)); err == nil {
		t.Error("a question about too many branches is answered")
	}
}

// TestWaitingIsOptional: also where sessions of SQL stand in front of the resource.
func TestWaitingIsOptional(t *testing.T) {
	c, _ := over(t, &fake{})
	_, err := c.Waiting(t.Context(), []txn.Name{branch(1).Name})
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
	var k session.Keeper
	if _, err := k.Waiting(t.Context(), nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
}

// TestProofsAreOptional: also where sessions of SQL stand in front of the resource. The conformance
// suite tests those that are there.
func TestProofsAreOptional(t *testing.T) {
	c, _ := over(t, &fake{})
	_, err := c.Prove(t.Context(), []txn.ID{branch(1).Name.ID()})
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
	var k session.Keeper
	if _, err := k.Prove(t.Context(), nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
	ids := make([]txn.ID, participant.MaxBatch+1)
	if _, err := c.Prove(t.Context(), ids); err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a question about too many transactions: %v", err)
	}
}
