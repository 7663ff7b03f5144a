package sqlresource

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestSparesCloseDoesNotWaitForBorrower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFakeDatabase(t, "a", 0)
		spares := db.NewSpares(SpareDialect[*countedSession]{
			Reset:  func(context.Context, *countedSession) error { return nil },
			IsFull: func(error) bool { return true }})
		spares.sessions[ForPool] = &countedSession{db: db}
		before := db.open.Add(1)
		err := spares.Borrow(t.Context(), errFull, func(*countedSession) error {
			if spares.Close(); db.open.Load() != before {
				t.Error("a connection was closed while it was in use")
			}
			return nil
		})
		if err != nil || db.open.Load() != before-1 {
			t.Errorf("the spare connection stays open: %v", err)
		}
	})
}
