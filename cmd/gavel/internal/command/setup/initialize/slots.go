package initialize

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// slotFacts are about max_prepared_transactions.
type slotFacts struct {
	pgserver.Slots
	isSuperuser, hasStandbys bool
}

func surveySlots(ctx context.Context, session *dbsetup.Session) (slotFacts, error) {
	row, err := session.QueryRow(ctx,
		"SELECT current_setting('is_superuser'), EXISTS (SELECT FROM pg_stat_replication)")
	if err != nil {
		return slotFacts{}, err
	}
	slots, err := pgserver.ReadSlots(ctx, session.Conn)
	return slotFacts{Slots: slots, isSuperuser: row[0] == "on", hasStandbys: row[1] == "t"}, err
}

// planSlots keeps any value above 0 as the operator's choice, because a change requires a restart.
func (s *setup) planSlots(sec *section, d *database) {
	const setting = pgserver.SlotsSetting
	f := d.pg.slots
	if f.Max > 0 {
		sec.keep(setting + " = " + strconv.Itoa(f.Max))
		return
	}
	if !s.isFirst("slots", d.server) {
		return
	}
	if !s.needsSlots(d) {
		sec.keep(setting + " = 0: the delegate needs no restart")
		return
	}
	server := "the server of " + s.listNeighbors(d)
	task := fmt.Sprintf("Restart %s: %s takes effect only then.", server, setting)
	switch advice, isSQL := f.Advice(); {
	case f.IsPending:
		sec.keep(setting + ", which waits for a restart")
	case !isSQL:
		sec.addComment("Also " + advice + ", and restart the server.")
		task = fmt.Sprintf("At %s, %s. Then restart it.", server, advice)
	default:
		sec.addComment("As a superuser, outside of a transaction. Then restart the server, " +
			"after its standby servers have the same value.")
		sec.addSQL(advice)
		if !f.isSuperuser {
			task = fmt.Sprintf("Have a superuser run this at %s, then restart it:\n%s", server,
				advice)
			break
		}
		sec.add("set", fmt.Sprintf("%s = %d, which needs a restart", setting, f.Recommended()),
			s.setSlotsStep(d, advice, len(s.plan.tasks)))
	}
	if f.hasStandbys {
		task += "\nFirst give its standby servers the same value and restart them, " +
			"or they stop replaying."
	}
	task += "\nAfterwards take a new base backup: recovery from an older one stops at this change."
	s.plan.tasks = append(s.plan.tasks, task)
}

// needsSlots reports whether ordinary transactions prepare branches at the server of d. A
// transaction has one delegate, so a delegate needs slots if there is another one.
func (s *setup) needsSlots(d *database) bool {
	return len(s.otherDelegates) > 0 || slices.ContainsFunc(s.databases, func(o *database) bool {
		if o == d {
			return !s.willDelegate(d)
		}
		return o.server == d.server || s.willDelegate(o)
	})
}

// setSlotsStep runs ALTER SYSTEM as a superuser. A permission error then means that the server
// cannot write postgresql.auto.conf, so the setting becomes part of the task with that index.
func (s *setup) setSlotsStep(d *database, statement string, task int) func(context.Context) error {
	return func(ctx context.Context) error {
		err := d.execStep(statement)(ctx)
		if pgbranch.SQLState(err) == codeNoPrivilege {
			s.plan.tasks[task] = fmt.Sprintf("ALTER SYSTEM failed at %s: %s. Add this line to "+
				"postgresql.conf, or to the tool that manages that file:\n%s = %d\n%s", d.name,
				describeServerError(err), pgserver.SlotsSetting, d.pg.slots.Recommended(),
				s.plan.tasks[task])
			return nil
		}
		if err != nil {
			return err
		}
		// After a reload, roles that cannot read the files see that a restart is pending.
		return d.execStep("SELECT pg_reload_conf()")(ctx)
	}
}
