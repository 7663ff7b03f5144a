package pgserver

import "github.com/gavel-tx/gavel/internal/usertext/shell"

// SetUpCommand returns the command that sets up a part of gavel's tables, such as "outbox", for a
// role. An administrator's URL is the one value that gavel never stores.
func SetUpCommand(part, resource, role string) string {
	return "gavel init " + shell.Join(part, "--resource", resource+"=env:ADMIN_URL", "--role", role,
		"--apply") + "  # ADMIN_URL: an administrator's URL"
}
