package postgres_test

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func TestOnlyChosenDelegateIsHealthyWithoutSlots(t *testing.T) {
	t.Parallel()
	s := testdb.StartPostgres(t, testdb.WithoutSlots(pghost.Config{}), schema, markerSchema())
	r, fence := openResource(t, config(s)), newFence()
	if err := r.Hello(t.Context(), fence); err != nil {
		t.Fatal(err)
	}
	isFailure := func(c participant.Check) bool { return c.Level == participant.LevelFail }
	for _, step := range []struct {
		sql                 string
		isChosen, isHealthy bool
	}{
		{"CREATE TABLE gavel.chosen_delegate ()", false, false},
		{"DROP TABLE gavel.chosen_delegate; " + pgserver.ChooseSQL, true, true},
		{pgserver.UndoChoiceSQL, false, false},
		{pgserver.ChooseSQL, true, true},
		{"DROP TABLE gavel.marker", true, false},
	} {
		testdb.Exec(t, s, "postgres", step.sql)
		d, err := r.Describe(t.Context())
		if err != nil || d.ShouldDelegate != step.isChosen ||
			slices.ContainsFunc(d.Checks, isFailure) == step.isHealthy {
			t.Errorf("after %s: description %+v, error %v", step.sql, d, err)
		}
		for range 2 { // The second listing finds the database idle.
			l, err := r.List(t.Context(), fence)
			if err != nil || l.ShouldDelegate != step.isChosen {
				t.Errorf("after %s: listing %+v, error %v", step.sql, l, err)
			}
		}
	}
}
