package outbox

import (
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

const long = `Print the SQL that creates the outbox in PostgreSQL databases. gavel init includes
this step, so you need this command only for a manual set-up.

PostgreSQL cannot prepare a transaction that has run NOTIFY, and most brokers cannot prepare at
all. Notifications and messages are therefore stored in tables. The coordinator or sidecar sends
them after the commit. Messages to Kafka, NATS and HTTP need --publish.`

// InitCommand is `gavel init outbox`.
func InitCommand(io ui.IO) *cobra.Command {
	return dbsetup.Command(io, dbsetup.Outbox(), &cobra.Command{
		Use:   "outbox --resource NAME=URL ... [--application ROLE] ... [--apply]",
		Short: "Set up databases to send notifications and messages after the commit",
		Long:  long,
		Example: `  gavel init outbox --resource bank_a=env:COORD_A --application bank_app
  gavel init outbox --resource bank_a=env:ADMIN_A --role gavel --application bank_app --apply`,
	})
}
