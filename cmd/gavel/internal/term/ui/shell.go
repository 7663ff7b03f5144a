package ui

import "github.com/gavel-tx/gavel/internal/base/usertext/shell"

// ShellJoin joins words to a command for a POSIX shell, whatever they contain.
func ShellJoin(words ...string) string { return shell.Join(words...) }
