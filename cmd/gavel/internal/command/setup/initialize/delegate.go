package initialize

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// noDelegate is the value of --delegate that undoes the choice at all databases of the run. If a
// resource has this name, the value means that resource.
const noDelegate = "none"

func (s *setup) hasDatabase(name string) bool {
	return slices.ContainsFunc(s.databases, func(d *database) bool { return d.name == name })
}

// readDelegateFlags rejects two values, because the last one would silently replace the first.
func (s *setup) readDelegateFlags() error {
	for _, name := range s.delegateFlags {
		if name == "" {
			return exit.Usagef("", "--delegate must name a resource, or be %s", noDelegate)
		}
		if name != s.delegateFlags[0] {
			return exit.Usagef("A transaction has one delegate. To change several databases, "+
				"run the command once for each.", "--delegate must be given at most once")
		}
		s.delegate = name
	}
	return nil
}

// checkDelegateName does not repeat the name, which may be a misplaced URL.
func (s *setup) checkDelegateName(name string) error {
	if name == "" || name == noDelegate || s.hasDatabase(name) {
		return nil
	}
	var names []string
	for _, d := range s.databases {
		names = append(names, d.name)
	}
	return exit.Usagef("", "the delegate must be one of %s, or %s", strings.Join(names, ", "),
		noDelegate)
}

func (s *setup) askDelegate(ctx context.Context) (err error) {
	fmt.Fprintln(s.prompt.out, "\nOne database can be the delegate, which commits last and is not "+
		"prepared. It needs no restart\nand no XA, and can use NOTIFY and temporary tables.\n"+
		dbsetup.DelegatePrice)
	s.delegate, err = s.prompt.askValue(ctx, "Name of the delegate (Enter to choose none):", false,
		s.checkDelegateName)
	return err
}

// willDelegate reports whether a database is a delegate after the plan has run.
func (s *setup) willDelegate(d *database) bool {
	isUndone := s.delegate == noDelegate && !s.hasDatabase(noDelegate)
	return d.name == s.delegate || d.isDelegate && !isUndone
}

func (d *database) lacksSlots() bool { return d.pg != nil && d.pg.slots.Max == 0 }

// surveyOtherDelegates asks the resources that are only in the settings file, if the plan depends
// on their answer.
func (s *setup) surveyOtherDelegates(ctx context.Context) {
	if !slices.ContainsFunc(s.databases, func(d *database) bool {
		return s.willDelegate(d) && (!d.isDelegate || d.lacksSlots())
	}) {
		return
	}
	refs := maps.Clone(s.set.Resource)
	maps.DeleteFunc(refs, func(name, _ string) bool { return s.hasDatabase(name) })
	s.otherDelegates = dbsetup.FindDelegates(ctx, s.io, s.set, refs, s.timeout)
}

// planDelegate must follow the steps that create the tables, because clients act on the choice
// within a second. It refuses a change after which a delegate's branches could not be prepared.
func (s *setup) planDelegate(ctx context.Context, sec *section, d *database) error {
	switch {
	case !s.willDelegate(d) && d.isDelegate && d.lacksSlots():
		s.plan.refuse(sec, "its server has max_prepared_transactions = 0, so it must stay the "+
			"delegate until a restart. "+dbsetup.RestartFix)
		return nil
	case !s.willDelegate(d):
		s.planUndoing(sec, d)
		return nil
	case !d.isDelegate:
		s.refuseSecondDelegate(sec, d)
	}
	choose := d.execStep(pgserver.ChooseSQL)
	if d.isMySQL() {
		server, err := dbsetup.NewMySQL(d.name, d.admin, nil, d.applications)
		if err != nil {
			return err
		}
		server.PrintOption = printOption
		sec.script += server.OptInScript()
		choose = func(ctx context.Context) error {
			err := server.OptIn(ctx, s.timeout)
			if err == nil {
				server.WarnAboutMarkers(ctx, s.io, s.timeout)
			}
			return err
		}
	} else {
		sec.addSQL(pgserver.ChooseSQL)
	}
	if d.isDelegate {
		sec.keep("this database as the delegate")
		return nil
	}
	sec.add("choose", "this database as the delegate", choose)
	sec.note(dbsetup.DelegatePrice)
	return s.noteAsyncStandbys(ctx, sec, d)
}

func (s *setup) refuseSecondDelegate(sec *section, d *database) {
	existing := slices.Clone(s.otherDelegates)
	for _, o := range s.databases {
		if o.isDelegate {
			existing = append(existing, dbsetup.Delegate{Name: o.name, LacksSlots: o.lacksSlots()})
		}
	}
	for _, other := range existing {
		if other.LacksSlots {
			s.plan.refuse(sec, other.DescribeConflict(d.name)+". "+dbsetup.RestartFix)
		}
	}
}

// noteAsyncStandbys warns before the choice. Later runs get the warning from the adapter's checks.
func (s *setup) noteAsyncStandbys(ctx context.Context, sec *section, d *database) error {
	if d.isMySQL() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	return withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) error {
		isAsync, err := pgserver.HasOnlyAsyncStandbys(ctx, session.Conn)
		if isAsync {
			sec.note(pgserver.AsyncDelegateRisk + ";\n" + pgserver.AsyncDelegateFix)
		}
		return err
	})
}

func (s *setup) planUndoing(sec *section, d *database) {
	if !d.isDelegate {
		return
	}
	statement := pgserver.UndoChoiceSQL
	undo := d.execStep(statement)
	if d.isMySQL() {
		statement = "DELETE FROM " + optInRowSQL(d.database)
		undo = func(ctx context.Context) error {
			return s.withMySQL(ctx, d, func(ctx context.Context, conn *sql.Conn) error {
				_, err := conn.ExecContext(ctx, statement)
				return err
			})
		}
	}
	sec.addSQL(statement)
	sec.add("undo", "the choice as the delegate, so branches are prepared here again", undo)
}
