// Package log is `gavel log`: making a log, and looking into one.
//
// verify, dump and stat take no lock and change nothing; they work beside a running coordinator
// and on copies. init and adopt are the only ways in which a log comes to be: a lost directory
// never becomes a fresh log by itself, because amnesia and presumed abort together would roll back
// committed work.
package log

import (
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// Command is `gavel log` with its commands.
func Command(io ui.IO) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "log",
		Short: "Create, check and read transaction logs",
		Long:  "Create, check and read transaction logs. " + placeHelp,
		Example: `  gavel log init /var/lib/gavel
  gavel log verify /var/lib/gavel
  gavel log dump /var/lib/gavel --tx 01a2048d-9cda-8b9f-8000-000000000007`,
	}
	cmd.AddCommand(initCommand(io), verifyCommand(io), dumpCommand(io), statCommand(io),
		acceptCommand(io), adoptCommand(io), moveCommand(io))
	return cmd
}

// placeHelp explains the argument PLACE.
const placeHelp = `PLACE is a directory, or the address of a log in PostgreSQL:

  postgres://USER@H1,H2:5433/DATABASE    the primary, or all servers that can become it
  ?gavel_log=NAME                        one of several logs in the database
  ?password=env:VARIABLE                 or password=file:PATH, PGPASSWORD, or a passfile
  ?sslmode=verify-full&sslrootcert=FILE  and libpq's other parameters for the connection
  env:VARIABLE, file:PATH                a variable or file with the URL, and any password

or in etcd:

  etcd://H1:2379,H2:2379,H3:2379/NAME    the members of the cluster, and the name of the log
  etcd://USER@...?password=env:VARIABLE  or password=file:PATH
  ?ca=FILE&cert=FILE&key=FILE            with TLS; cert and key only if etcd asks for them
  ?insecure=true                         without TLS, to another machine

With --config, PLACE defaults to the log in the settings file.`

func parsePlace(arg string) (string, error) {
	if arg == "" {
		return "", exit.Usagef("Give "+logstore.Usage+".", "the place of the log is empty")
	}
	return logstore.Parse(arg)
}

// addLosslessFlag adds the flag by which an operator vouches for failovers.
func addLosslessFlag(cmd *cobra.Command, isLossless *bool) {
	cmd.Flags().BoolVar(isLossless, "lossless", false, "declare that failovers of the log's "+
		"PostgreSQL server lose no commits (synchronous replication); otherwise the log stops "+
		"after each failover")
}

func checkLosslessFlag(at string, isLossless bool) error {
	if isLossless && !logstore.InPostgres(at) {
		return exit.Usagef("Leave it out.", "--lossless is only valid for a log in PostgreSQL")
	}
	return nil
}
