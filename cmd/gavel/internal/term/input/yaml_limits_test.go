package input_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
)

// repeatLines returns the lines of a format that gets a line's number and the previous number.
func repeatLines(format string, count int) string {
	var text strings.Builder
	for i := 1; i <= count; i++ {
		fmt.Fprintf(&text, format+"\n", i, i-1)
	}
	return text.String()
}

func nestByIndent(depth int) string {
	var text strings.Builder
	for i := range depth {
		text.WriteString(strings.Repeat(" ", i) + "a:\n")
	}
	return text.String()
}

func TestYAMLAboveALimitIsRefused(t *testing.T) {
	t.Parallel()
	const deep, aliases = "nested at most 64 deep", "aliases must repeat at most 64 MiB"
	for name, c := range map[string]struct{ text, want string }{
		"brackets":      {"a: " + strings.Repeat("[", 10_000), deep},
		"braces":        {strings.Repeat("{a: ", 10_000), deep},
		"dashes":        {strings.Repeat("- ", 10_000) + "x", deep},
		"explicit keys": {strings.Repeat("? ", 10_000) + "x", deep},
		"indents":       {nestByIndent(65), deep},
		"long key":      {strings.Repeat("k", 1025) + ": [x, y]", "at most 1024 bytes"},
		"nested aliases": {"a0: &a0 [x]\n" +
			repeatLines("a%[1]d: &a%[1]d [*a%[2]d, *a%[2]d, *a%[2]d]", 60), aliases},
		"merge keys": {"a0: &a0 {x: y}\n" +
			repeatLines("a%[1]d: &a%[1]d {<<: [*a%[2]d, *a%[2]d]}", 80), aliases},
		"chain of aliases": {"a0: &a0 [x]\n" +
			repeatLines("a%[1]d: &a%[1]d [*a%[2]d]", 3000), aliases},
		"long value": {"a: &a " + strings.Repeat("x", 100_000) + "\nb: [" +
			strings.Repeat("*a, ", 1000) + "]", aliases},
	} {
		_, err := input.ParseYAML(c.text)
		if fault, ok := errors.AsType[*input.LineError](err); !ok ||
			!strings.Contains(fault.Message, c.want) {
			t.Errorf("%s: got %.200v, want %q", name, err, c.want)
		}
	}
}

func TestYAMLWithinTheLimitsIsRead(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"brackets":         strings.Repeat("[", 64) + strings.Repeat("]", 64),
		"indents":          nestByIndent(64),
		"long key":         strings.Repeat("k", 1024) + ": x",
		"brackets as text": `a: "` + strings.Repeat("[", 100) + `" # ` + strings.Repeat("{", 100),
		"shared list": "all: &all [" + repeatLines("bank_%d_%d,", 100) + "]\nprincipals:\n" +
			repeatLines("  p%d_%d:\n    role: client\n    resources: *all", 5000),
	} {
		if body, err := input.ParseYAML(text); body == nil || err != nil {
			t.Errorf("%s: %.200v", name, err)
		}
	}
}
