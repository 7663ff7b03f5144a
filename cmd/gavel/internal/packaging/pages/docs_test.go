package main

import (
	"flag"
	"os"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the pages in docs anew")

// TestDocs: what the pages list of words, flags, labels and metrics is that of the program.
func TestDocs(t *testing.T) {
	const folder = "../../../../../docs/reference/"
	fill := func(page, name, table string) string {
		text, err := os.ReadFile(folder + page)
		if err != nil {
			t.Fatal(err)
		}
		filled, err := insertTable(string(text), name, table)
		if err != nil {
			t.Fatal(err)
		}
		return filled
	}
	for name, want := range map[string]string{
		"errors.md":   errorsPage(),
		"commands.md": configurationPage(),
		"metrics.md":  fill("metrics.md", "metrics", metricTable()),
		"recovery.md": fill("recovery.md", "labels", labelTable()),
	} {
		path := folder + name
		if *rewrite {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if text, err := os.ReadFile(path); err != nil || string(text) != want {
			t.Errorf("%s is not what the program has (%v); write it with -rewrite", path, err)
		}
	}
}
