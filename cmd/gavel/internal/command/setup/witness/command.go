// Package witness is `gavel init witness`: it sets PostgreSQL databases up as witnesses of a shared
// log.
package witness

import (
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

const long = `Print the SQL that sets up PostgreSQL databases as witnesses of a shared log. gavel
init includes this step, so you need this command only for a manual set-up.

The coordinator records the position of its log in each witness. It can then reject a log that
lost records in a restore or failover, without needing a local disk. Applications get no
permissions on the table.

Set up every PostgreSQL resource. A takeover needs at least one reachable witness that is not on
the log's server.`

// Command is `gavel init witness`.
func Command(io ui.IO) *cobra.Command {
	return dbsetup.Command(io, dbsetup.Witness(), &cobra.Command{
		Use:   "witness --resource NAME=URL ... [--apply]",
		Short: "Set up databases to detect a shared log that has lost records",
		Long:  long,
		Example: `  gavel init witness --resource bank_a=env:COORD_A --resource bank_b=env:COORD_B
  gavel init witness --resource bank_a=env:ADMIN_A --role gavel --apply`,
	})
}
