// Package fence is `gavel init fence`: it sets PostgreSQL databases up for the tokens of named
// locks.
package fence

import (
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

const long = `Print the SQL that sets up PostgreSQL databases for named locks. gavel init
includes this step, so you need this command only for a manual set-up.

Each database then stores the newest token of each lock, and rejects transactions of former
holders. This stops a process that lost its lock during a pause.`

// Command is `gavel init fence`.
func Command(io ui.IO) *cobra.Command {
	return dbsetup.Command(io, dbsetup.Fence(), &cobra.Command{
		Use:   "fence --resource NAME=URL ... [--application ROLE] ... [--apply]",
		Short: "Set up databases to reject former lock holders",
		Long:  long,
		Example: `  gavel init fence --resource bank_a=env:COORD_A --application bank_app
  gavel init fence --resource bank_a=env:ADMIN_A --role gavel --application bank_app --apply`,
	})
}
