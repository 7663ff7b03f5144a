package remote

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// evenMarkers has the marker of every second transaction.
type evenMarkers struct{ *fake }

func isOdd(id txn.ID) bool { return id.Seq()%2 == 1 }

func (evenMarkers) FindMarkers(_ context.Context, _ txn.Fence, ids []txn.ID) ([]txn.ID, error) {
	return slices.DeleteFunc(ids, isOdd), nil
}

func TestFindMarkersTakesSeveralMessages(t *testing.T) {
	asked := ids(2*wire.MaxMarkers + 2)
	c, _ := over(t, evenMarkers{&fake{}})
	got, err := c.FindMarkers(t.Context(), at(1, 1), asked)
	if err != nil || !slices.Equal(got, slices.DeleteFunc(asked, isOdd)) {
		t.Errorf("%d markers: %v", len(got), err)
	}
}

func TestFindMarkersIsUnsupportedWithoutFinder(t *testing.T) {
	c, _ := over(t, &fake{})
	_, err := c.FindMarkers(t.Context(), at(1, 1), ids(1))
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
}
