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

// locked is a resource that sees what its transactions wait for.
type locked struct {
	*fake
	others []txn.Name
	lost   bool
}

func (l *locked) Blockers(
	_ context.Context, waits []txn.LockWait, others []txn.Name,
) ([]txn.LockWait, error) {
	l.others = others
	all := slices.Clone(waits)
	for i := range all {
		all[i].Lock, all[i].Holders = "row 7", []txn.LockHolder{{Session: 9, ID: txn.NewID(7, 8)}}
	}
	if l.lost {
		all = nil
	}
	return all, l.err
}

func TestBlockersPass(t *testing.T) {
	r := &locked{fake: &fake{}}
	c, _ := over(t, r)
	waits := []txn.LockWait{{ID: txn.NewID(7, 9), Resource: "bank_a", Sessions: []txn.LockSession{
		{Resource: "bank_a", Session: 4711, Age: time.Second}}}}
	names := []txn.Name{branch(1).Name, branch(2).Name}
	got, err := c.Blockers(t.Context(), waits, names)
	want, _ := r.Blockers(t.Context(), waits, names)
	if diff := cmp.Diff(want, got); diff != "" || err != nil || !slices.Equal(r.others, names) {
		t.Errorf("asked with %v: %v%s", r.others, err, diff)
	}
	r.lost = true
	if _, err := c.Blockers(t.Context(), waits, nil); err == nil {
		t.Error("an answer with too few waits passes")
	}
	r.err = errors.New("the database is busy")
	_, err = c.Blockers(t.Context(), waits, nil)
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a failure: %v", err)
	}
	tooMany := make([]txn.Name, participant.MaxBatch+1)
	if _, err := c.Blockers(t.Context(), waits, tooMany); err == nil {
		t.Error("a question with too many names is answered")
	}
}

// TestBlockersAreOptional: also if a Keeper of sessions is in front of the resource.
func TestBlockersAreOptional(t *testing.T) {
	c, _ := over(t, &fake{})
	if _, err := c.Blockers(t.Context(), nil, nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
	var k session.Keeper
	if _, err := k.Blockers(t.Context(), nil, nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
}
