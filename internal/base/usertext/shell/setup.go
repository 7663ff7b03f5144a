package shell

import "cmp"

// SetUp describes a gavel init command that sets up one part of gavel's tables.
type SetUp struct {
	// Part is the subcommand, such as "outbox".
	Part string
	// Resource labels the database in the command's output. Defaults to "db".
	Resource string
	// Role is the coordinator's role and Application an application's role. Empty if unknown.
	Role, Application string
}

// String returns the command. An administrator's URL is the one value that gavel never stores, so
// the command reads the URL from the environment.
func (s SetUp) String() string {
	words := []string{s.Part, "--resource", cmp.Or(s.Resource, "db") + "=env:ADMIN_URL"}
	if s.Role != "" {
		words = append(words, "--role", s.Role)
	}
	if s.Application != "" {
		words = append(words, "--application", s.Application)
	}
	return "gavel init " + Join(words...) +
		" --apply  # ADMIN_URL: an administrator's URL of that database"
}
