// Package schema is `gavel init schema`: it sets MariaDB and MySQL servers up, with the tables in
// which their branches leave a proof, and what the accounts of applications and of the coordinator
// must be allowed to do. Without --apply it prints what it would run, for whoever may run it.
package schema

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

type options struct {
	dbsetup.Options
	user         string
	applications []string
}

const long = `Print the SQL that sets up MariaDB and MySQL servers. gavel init includes this
step, so you need this command only for a manual set-up.

The SQL creates the database gavel and its tables on each server, and grants access to existing
accounts. The same SQL works on MariaDB and MySQL. Write an account as USER@HOST, or as USER for
USER@%.

--apply runs the SQL as the user in the URL. That user needs permission to create the database
and to grant privileges, as the master user of a managed database has. Rerun the command after an
upgrade. It only adds missing tables and grants.

Exit codes: 0 done, 1 existing tables cannot be used, 3 a server cannot be reached, 4 refused.`

// Command is `gavel init schema`.
func Command(io ui.IO) *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use: "schema --resource NAME=URL ... [--role ACCOUNT] [--application ACCOUNT] ... " +
			"[--apply]",
		Short: "Set up MariaDB and MySQL servers",
		Long:  long,
		Example: `  gavel init schema --resource stock=env:STOCK --role gavel --application app
  gavel init schema --resource stock=env:STOCK_ADMIN --role gavel@10.% --application app --apply`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), io) },
	}
	fs := &pflag.FlagSet{}
	fs.StringVar(&o.user, "role", "", "`ACCOUNT` that the coordinator or the sidecar connects as")
	fs.StringArrayVar(&o.applications, "application", nil,
		"`ACCOUNT` that an application connects as (repeat the flag for more)")
	o.AddFlags(cmd, "server", fs)
	return cmd
}

func (o *options) run(ctx context.Context, io ui.IO) error {
	all, err := dbsetup.ParseResources(io, &o.Options, "MariaDB or MySQL database",
		func(t resource.Target) bool { return t.Kind == resource.KindMySQL }, o.parseServer)
	if err != nil {
		return err
	}
	if o.user == "" || len(o.applications) == 0 {
		fmt.Fprintln(io.Err, "only the accounts of --role (the coordinator) and --application "+
			"get grants")
	}
	for _, s := range all {
		if !o.Apply {
			fmt.Fprintf(io.Out, "-- %s: %s\n%s", s.Name, s.Target, s.Script())
			continue
		}
		hasMarkers, err := s.HasMarkers(ctx, o.Timeout)
		if err != nil {
			return err
		}
		if hasMarkers {
			s.AddMarkerGrants()
		}
		grantErr, err := s.Apply(ctx, o.Timeout)
		if err != nil {
			return err
		}
		if grantErr != nil {
			fmt.Fprintf(io.Err, "%s: %v\n", s.Name, grantErr)
		}
		fmt.Fprintf(io.Out, "%s: the server is set up\n", s.Name)
	}
	return nil
}

func (o *options) parseServer(name string, target resource.Target) (dbsetup.MySQL, error) {
	if target.Kind != resource.KindMySQL {
		return dbsetup.MySQL{}, exit.Usagef("Give the URL of the database itself, even if the "+
			"coordinator reaches it through a sidecar.",
			"resource %s is not a MariaDB or MySQL database: %s", name, target)
	}
	var users []string
	if o.user != "" {
		users = []string{o.user}
	}
	return dbsetup.NewMySQL(name, target, users, o.applications)
}
