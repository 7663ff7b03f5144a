package pglocal

import (
	"encoding/json"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestEffectsMatchTheVectors(t *testing.T) {
	t.Parallel()
	var vectors struct {
		Effects []struct {
			Text, Only string
			Want       []string
		}
	}
	file, err := os.ReadFile("../../../clients/testdata/effects.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(file, &vectors); err != nil || len(vectors.Effects) == 0 {
		t.Fatalf("read no vectors: %v", err)
	}
	for name, dialect := range map[string]Dialect{"postgres": PostgreSQL, "mysql": MySQL} {
		catalog := &Catalog{Dialect: dialect}
		for _, v := range vectors.Effects {
			var got []string
			for _, e := range catalog.ListEffects(catalog.Scan(v.Text)) {
				got = append(got, strings.TrimSpace(string(e.Kind)+" "+e.Name))
			}
			if slices.Sort(got); (v.Only == "" || v.Only == name) && !slices.Equal(got, v.Want) {
				t.Errorf("%s at %s: %q, want %q", v.Text, name, got, v.Want)
			}
		}
	}
}

func TestOnlyPlainQueriesAreReads(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"SELECT count(*) FROM acct WHERE id IN (1) AND note = 'pay(1); x'": true,
		"(SELECT 1) UNION (SELECT 2)":                                      true,
		"SELECT pay(1)":                                                    false,
		"SELECT 1 INTO copied":                                             false,
		"SELECT 1; SELECT 2":                                               false,
		"WITH a AS (INSERT INTO acct VALUES (1) RETURNING 1) TABLE a":      false,
	} {
		if got := scanText(text, PostgreSQL).IsRead; got != want {
			t.Errorf("%s: %t, want %t", text, got, want)
		}
	}
}

func TestLongTextsAreSearchedAroundKeywords(t *testing.T) {
	t.Parallel()
	filler := strings.Repeat("(1, todo), ", 10_000)
	text := scanText("INSERT INTO a VALUES "+filler+"(1) ON CONFLICT (id) DO UPDATE SET n = 1; "+
		"CREATE TEMP TABLE b ("+filler+") ON COMMIT DROP", PostgreSQL)
	if want := []Effect{{Changes, "a"}, {Drops, "b"}}; !slices.Equal(text.effects, want) {
		t.Errorf("effects %v, want %v", text.effects, want)
	}
	if len(text.excerpt) > len(filler)/10 {
		t.Errorf("%d bytes were searched", len(text.excerpt))
	}
}

func TestUnfinishedTextsAreScanned(t *testing.T) {
	t.Parallel()
	const text = "UPDATE a SET b = E'\\'', \"c\" = $x$ $1 $x$ /*M!1 `d` */ -- e\n# f"
	for end := len("UPDATE a "); end <= len(text); end++ {
		for _, dialect := range []Dialect{PostgreSQL, MySQL} {
			if !scanText(text[:end], dialect).Writes("a") {
				t.Errorf("%q writes nothing", text[:end])
			}
		}
	}
}

// The test must not be parallel, because it reads the allocations of the process.
func TestLargeLiteralsAndCommentsAreNotCopied(t *testing.T) {
	const size = 4 << 20
	fill := func(part string) string { return strings.Repeat(part, size/len(part)) }
	for name, text := range map[string]string{
		"literal":       "SET LOCAL app.document = '" + fill(`{"a":"it''s; b"},`) + "'",
		"comment":       "/* " + fill("/* */") + " */ SELECT 1",
		"line comments": fill("-- a\n") + "SELECT 1",
		"identifier":    `SHOW "` + fill(`a""`) + `"`,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		new(Catalog).Scan(text)
		(&Catalog{Dialect: MySQL}).Scan(text)
		runtime.ReadMemStats(&after)
		if bytes := after.TotalAlloc - before.TotalAlloc; bytes > size/4 {
			t.Errorf("%s: the scanner has allocated %d KiB", name, bytes>>10)
		}
	}
}
