// Package markers is `gavel init markers`: it sets PostgreSQL databases up for decisions that are
// left to them.
package markers

import (
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

const long = `Print the SQL that sets up PostgreSQL databases as delegates. gavel init includes
this step, so you need this command only for a manual set-up.

A delegate stores a transaction's decision in place of the log. Its branch commits without
PREPARE, together with a marker: the row that records the decision.`

// Command is `gavel init markers`.
func Command(io ui.IO) *cobra.Command {
	return dbsetup.Command(io, dbsetup.Markers(), &cobra.Command{
		Use:   "markers --resource NAME=URL ... [--application ROLE] ... [--apply]",
		Short: "Set up databases as delegates, which store decisions",
		Long:  long,
		Example: `  gavel init markers --resource bank_a=env:COORD_A --application bank_app
  gavel init markers --resource bank_a=env:ADMIN_A --role gavel --application bank_app --apply`,
	})
}
