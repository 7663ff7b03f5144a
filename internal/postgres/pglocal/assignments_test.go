package pglocal

import (
	"database/sql"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestAssignmentsMatchTheVectors(t *testing.T) {
	t.Parallel()
	var vectors struct {
		Settings []struct {
			Text, Fill, Style string
			Times             int
			Parameters        any
			Want              [][2]string
		}
	}
	file, err := os.ReadFile("../../../clients/testdata/settings.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(file, &vectors); err != nil || len(vectors.Settings) == 0 {
		t.Fatalf("read no vectors: %v", err)
	}
	for _, v := range vectors.Settings {
		if v.Style != "" {
			continue // pgx has only numbered placeholders.
		}
		text := strings.Replace(v.Text, "…", strings.Repeat(v.Fill, v.Times), 1)
		parameters, _ := v.Parameters.([]any)
		var got [][2]string
		for _, a := range FindAssignments(text, parameters) {
			got = append(got, [2]string{string(a.scope), a.name})
		}
		if !slices.Equal(got, v.Want) {
			t.Errorf("%s: %q, want %q", v.Text, got, v.Want)
		}
		if len(v.Want) > 0 && !MaySet(text) {
			t.Errorf("%s would not be scanned", v.Text)
		}
	}
}

func TestParametersCanHaveAnyTypeOfDatabaseSQL(t *testing.T) {
	t.Parallel()
	type setting string
	for _, parameters := range [][]any{
		{setting("app.x"), new(false)},
		{[]byte("app.x"), sql.NullBool{}},
		{sql.NullString{String: "app.x", Valid: true}, sql.NullBool{Valid: true}},
	} {
		got := FindAssignments("SELECT set_config($1, '1', $2)", parameters)
		if !slices.Equal(got, []Assignment{{session, "app.x"}}) {
			t.Errorf("%v: %v", parameters, got)
		}
	}
}
