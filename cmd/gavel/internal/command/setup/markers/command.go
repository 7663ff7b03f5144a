// Package markers is `gavel init markers`: it sets databases up as delegates, which store
// decisions.
package markers

import (
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

const long = `Print the SQL that sets up databases as delegates. A delegate stores a
transaction's decision in place of the log. Its branch commits without PREPARE, together with a
marker: the row that records the decision.

At PostgreSQL, gavel init includes this step, so you need it only for a manual set-up. Only gavel
init --delegate makes all clients use the database as their delegate.

At MySQL and MariaDB, this step replaces XA with ordinary transactions, as gavel init --delegate
does. Run it after gavel init, and name each database with --resource: --config never selects these
databases. Write an account as USER@HOST, or as USER for USER@%. The coordinator's account needs no
further grant. With --config, the command refuses if another delegate needs a restart first.

` + dbsetup.DelegatePrice + "\n\n" + dbsetup.MarkersAdvice

// Command is `gavel init markers`.
func Command(io ui.IO) *cobra.Command {
	return dbsetup.Command(io, dbsetup.Markers(), &cobra.Command{
		Use:   "markers --resource NAME=URL ... [--application ROLE] ... [--apply]",
		Short: "Set up databases as delegates, which store decisions",
		Long:  long,
		Example: `  gavel init markers --resource bank_a=env:COORD_A --application bank_app
  gavel init markers --resource bank_a=env:ADMIN_A --role gavel --application bank_app --apply
  gavel init markers --resource stock=env:STOCK_ADMIN --application app --apply`,
	})
}
