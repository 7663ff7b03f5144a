package initialize

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
)

// Development is the part of `gavel init` that `gavel dev` needs: roles, grants, tables and server
// settings. It creates no log and no settings file, and it records no log in the databases. So a
// later run may use a new log. Its methods are for one goroutine.
type Development struct {
	// Databases are sorted by name.
	Databases []DevelopmentDatabase

	setup *setup
}

// DevelopmentDatabase is one resource of a [Development].
type DevelopmentDatabase struct {
	Name string
	// Address names the server and the database, without the role and its secrets.
	Address string
	// URL is for the coordinator, and may contain a password.
	URL string
}

// DevelopmentConfig describes the databases of a [Development].
type DevelopmentConfig struct {
	// Resources and Applications are the values of --resource and --application.
	Resources    map[string]string
	Applications []string
	// Role is the coordinator's role at PostgreSQL, which must be able to log in without a
	// password. Defaults to each administrator, who then also counts as an application.
	Role string
}

// NewDevelopment validates the configuration, and calls no server. The caller closes the result.
func NewDevelopment(io ui.IO, c DevelopmentConfig) (*Development, error) {
	o := options{refs: map[string]string{}, wanted: settings.Defaults()}
	defaults := pflag.NewFlagSet("", pflag.ContinueOnError)
	o.addFlags(defaults)
	maps.Copy(o.refs, c.Resources)
	o.applications, o.apply = c.Applications, true
	s := newSetup(o, io, defaults)
	s.prompt, s.set = nil, o.wanted
	if err := s.validateFlags(); err != nil {
		return nil, err
	}
	for name, ref := range o.refs {
		// parseDatabases reports errors, but its advice for other kinds names a settings file.
		if t, err := resource.Resolve(s.src, ref); err == nil && !isDatabase(t) {
			return nil, exit.Usagef("Use gavel init and gavel coordinator for other resources.",
				"resource %s must be a writable PostgreSQL, MariaDB or MySQL database", name)
		}
	}
	if err := s.parseDatabases(); err != nil {
		return nil, err
	}
	dev := &Development{setup: s}
	for _, d := range s.databases {
		if err := dev.addDatabase(d, c.Role); err != nil {
			return nil, err
		}
	}
	return dev, s.assignApplications(context.Background())
}

// addDatabase chooses the coordinator's URL, as if a settings file had it.
func (dev *Development) addDatabase(d *database, role string) error {
	u, err := dev.setup.completeURL(d.name, d.adminRef, d.admin)
	if err != nil {
		return err
	}
	if role != "" {
		u = u.forRole(role)
	} else if !d.isMySQL() { // At MySQL, the coordinator's grants include those of applications.
		d.applications = []string{u.user}
	}
	if !d.isMySQL() {
		u = u.withParam(ownerRoleParam, d.ownerRole).withParam(pgserver.DisposableSetting, "on")
	}
	dev.Databases = append(dev.Databases, DevelopmentDatabase{URL: u.format(),
		Name:    d.name,
		Address: u.server() + "/" + cmp.Or(u.params["dbname"], u.database)})
	return dev.setup.takeAccountOfSettings(d, u.format())
}

// Survey reads the state of the databases. It must precede the other calls to servers.
func (dev *Development) Survey(ctx context.Context) error {
	s := dev.setup
	return s.forEachDatabase(ctx, func(ctx context.Context, d *database) error {
		if err := s.survey(ctx, d); err != nil || !d.isMySQL() {
			return err
		}
		// A user such as root has accounts for several hosts. The coordinator uses only this one.
		return s.withMySQL(ctx, d, func(ctx context.Context, conn *sql.Conn) (err error) {
			d.my.finishers, err = queryTexts(ctx, conn, "SELECT CURRENT_USER()")
			return err
		})
	})
}

// RefuseDeployments returns an error if a database belongs to a log that `gavel dev` did not
// create.
func (dev *Development) RefuseDeployments(ctx context.Context) error {
	return dev.setup.forEachDatabase(ctx, func(ctx context.Context, d *database) error {
		if d.hasNamesakes() {
			return nil // Apply refuses, and names the objects.
		}
		evidence, err := dev.setup.findDeployment(ctx, d)
		if err != nil || evidence == "" {
			return err
		}
		return &exit.Error{Code: exit.Refused, Data: "Nothing was changed.",
			What: fmt.Sprintf("another deployment has set up resource %s: %s", d.name, evidence),
			Do: "Use the coordinator of that deployment, or name another database. If the " +
				"deployment is gone, or this database is a copy, this prints the SQL that " +
				"takes it out:\n" +
				"gavel init --remove --sql --resource " + d.name + "=env:ADMIN_URL"}
	})
}

// Apply plans and runs the missing steps. Their files go to dir. If the user must act first, the
// error lists the tasks.
func (dev *Development) Apply(ctx context.Context, dir string) error {
	s := dev.setup
	s.file = filepath.Join(dir, filepath.Base(defaultFile))
	if err := s.forEachDatabase(ctx, s.planDatabase); err != nil {
		return err
	}
	if len(s.plan.obstacles) > 0 {
		return &exit.Error{Code: exit.Refused, What: "the databases cannot be set up",
			Data: "Nothing was changed.", Do: strings.Join(s.plan.obstacles, "\n")}
	}
	if err := s.plan.apply(ctx, io.Discard, s.timeout); err != nil {
		return err
	}
	if tasks := s.listTasks(); len(tasks) > 0 {
		return &exit.Error{Code: exit.Failure, What: "no transaction can commit yet",
			Data: "gavel's roles and tables are set up. None of your rows changed.",
			Do:   strings.Join(tasks, "\n") + "\nThen run this command again."}
	}
	return nil
}

// List returns the coordinators and prepared branches of all logs, in the order of Databases. A
// database that cannot be listed before its set-up has a zero listing.
func (dev *Development) List(ctx context.Context) (all []participant.Listing, _ error) {
	ctx, cancel := context.WithTimeout(ctx, dev.setup.timeout)
	defer cancel()
	for _, d := range dev.setup.databases {
		listing, err := listActivity(ctx, d)
		if err != nil {
			return nil, fmt.Errorf("resource %s: list prepared branches: %w", d.name, err)
		}
		all = append(all, listing)
	}
	return all, nil
}

// Close stops the password commands of the URLs.
func (dev *Development) Close() { dev.setup.stopPasswordCommands() }
