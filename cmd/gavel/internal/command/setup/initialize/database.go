package initialize

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
)

// printOption is how this command prints its SQL, for the advice of package dbsetup.
const printOption = "init with --sql"

// database is one resource.
type database struct {
	name string
	// admin is the URL that was given, and adminRef the text that led to it.
	admin    resource.Target
	adminRef string
	// applications are roles; after the survey at MariaDB and MySQL, accounts.
	applications []string
	account

	// The survey fills in the rest.
	location
	version string
	// additions are the additions that existed before this run.
	additions []addition
	inventory dbsetup.Inventory
	// isDelegate is set if the operator had chosen the database before this run.
	isDelegate bool
	// pg or my has the facts of the database's kind.
	pg *postgresFacts
	my *mysqlFacts
}

// location is equal for two URLs that lead to the same place, until the server restarts.
type location struct {
	// server differs also between servers that were copied from one image.
	server, database string
}

func (d *database) describe() string { return d.version + " at " + d.admin.String() }

// accountKey is the same for resources whose coordinator uses one role at one server.
func (d *database) accountKey() string { return d.server + " " + d.role }

// isSetUp reports whether the survey has found any of gavel's tables.
func (d *database) isSetUp() bool {
	if d.pg == nil {
		return d.my.state != dbsetup.Missing
	}
	return slices.ContainsFunc(d.pg.states,
		func(s dbsetup.State) bool { return s != dbsetup.Missing })
}

func (d *database) hasNamesakes() bool { return len(d.inventory.Namesakes) > 0 }

func (s *setup) forEachDatabase(
	ctx context.Context, do func(context.Context, *database) error,
) error {
	for _, d := range s.databases {
		if err := do(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

// survey reads the facts of a database.
func (s *setup) survey(ctx context.Context, d *database) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	survey := s.surveyPostgres
	if d.admin.Kind == resource.KindMySQL {
		survey = s.surveyMySQL
	}
	if err := survey(ctx, d); err != nil {
		return err
	}
	for _, other := range s.databases {
		if other != d && other.location == d.location {
			return exit.Usagef("Give each database once.",
				"resources %s and %s are the same database", other.name, d.name)
		}
	}
	if d.passwordFile != "" && exists(d.passwordFile) {
		s.passwordFiles[d.accountKey()] = d.passwordFile
	}
	d.additions, err = s.listAdditions(ctx, d)
	return err
}

func (s *setup) planDatabase(ctx context.Context, d *database) error {
	sec := s.plan.addSection(d.name, d.describe())
	if d.hasNamesakes() {
		s.plan.refuse(sec, d.inventory.DescribeNamesakes()+". "+dbsetup.NamesakeFix)
		return nil
	}
	if !s.sql {
		if err := s.planAccount(ctx, sec, d); err != nil {
			return err
		}
	}
	var err error
	if d.pg != nil {
		err = s.planPostgres(ctx, sec, d)
	} else {
		err = s.planMySQL(sec, d)
	}
	if err != nil {
		return err
	}
	return s.planDelegate(ctx, sec, d)
}

// isFirst reports whether a piece of work is not yet in the plan, and notes that it is now.
func (s *setup) isFirst(key ...string) bool {
	joined := strings.Join(key, "\x00")
	isPlanned := s.planned[joined]
	s.planned[joined] = true
	return !isPlanned
}

// listNeighbors names the resources at the server of d.
func (s *setup) listNeighbors(d *database) string {
	var names []string
	for _, other := range s.databases {
		if other.server == d.server {
			names = append(names, other.name)
		}
	}
	return strings.Join(names, ", ")
}

// unknownApplicationError is for a role that the command does not create: one without the rights on
// the application's tables would be of no use.
func unknownApplicationError(d *database, role string, known []string) error {
	do := fmt.Sprintf("Name the role that your application connects as, or create it first. "+
		"--application %s=ROLE is for this resource alone.", d.name)
	return exit.Usagef(strings.TrimSpace(guess.DidYouMean(role, known)+" "+do),
		"resource %s has no role %q", d.name, role)
}
