package clitest

import (
	"os/exec"
	"strings"
	"testing"
)

// Paste runs the command in text that starts with prefix, such as "gavel init", and ends with its
// line. A shell splits the command into words.
func Paste(t *testing.T, text, prefix string) Result {
	t.Helper()
	_, rest, isFound := strings.Cut(text, prefix)
	if !isFound {
		t.Fatalf("no %q in: %s", prefix, text)
	}
	rest, _, _ = strings.Cut(rest, "\n")
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\0' `+prefix+rest).Output()
	if err != nil {
		t.Fatalf("%s%s: %v", prefix, rest, err)
	}
	words := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	return Run(t, words[1:]...)
}
