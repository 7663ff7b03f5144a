package exit

import (
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// postgresRules recognises what can be wrong with a log in PostgreSQL. It comes first: the errors
// match those of etcd and of a directory too.
func postgresRules() []rule {
	return []rule{
		matchStopped,
		ruleFor(Refused, nothingChanged, "Stop all replicas before you start a coordinator on "+
			"their log. Commands reach their owner by --replicas.", etcdlog.ErrOtherKind),
		ruleFor(Refused, nothingChanged, "Check the role, its password and the database. The role "+
			"must own the tables gavel.log_*; to create them it needs `GRANT CREATE ON DATABASE`, "+
			"or CREATE and USAGE on an existing schema gavel.", pglog.ErrDenied),
		ruleFor(Refused, nothingChanged, "Name the address of the server itself; applications "+
			"may use the pooler.", pglog.ErrPooler),
		ruleFor(Refused, nothingChanged, "Set fsync = on at the server. If a table is unlogged, "+
			"this prints the statement to run:\n  SELECT format('ALTER TABLE %s SET LOGGED;', "+
			"oid::regclass) FROM pg_class WHERE relkind = 'r' AND relpersistence = 'u' AND "+
			"relnamespace = 'gavel'::regnamespace AND relname ~ '^log_';", pglog.ErrNotDurable),
		ruleFor(Refused, nothingChanged, "If no failover of this server loses a commit, give "+
			"--lossless to `gavel log init` or `gavel log move`, or for an existing log to `gavel "+
			"log accept`. Otherwise keep the log at another server.", pglog.ErrNoTimeline),
		ruleFor(Refused, nothingChanged, "Use the version of gavel that made the tables, or a "+
			"newer one.", pglog.ErrNewerFormat),
		ruleFor(Refused, nothingChanged, "Name the current primary, or all servers that can "+
			"become it: postgres://USER@HOST1,HOST2/DATABASE. During a failover, try again.",
			pglog.ErrStandby, pglog.ErrOldPrimary),
	}
}

// postgresUnreachableFix replaces the advice about etcd.
const postgresUnreachableFix = "Check the address of the log's database, that its server runs, " +
	"and that a synchronous standby does if it has one."

// matchStopped names the ways on after a failover or a restore of the log's database.
func matchStopped(err error) *Error {
	s, ok := errors.AsType[*pglog.StoppedError](err)
	if !ok {
		return nil
	}
	const (
		effect = "Prepared branches stay prepared and keep their locks. "
		adopt  = "gavel log adopt DIR\nIt names the next step. First make sure that the former " +
			"primary never takes writes again: the old log is fenced only when a coordinator " +
			"starts on the new log."
	)
	e := &Error{Code: Refused, What: "the log has stopped: " + s.Reason}
	if s.Objection != nil {
		e.What += fmt.Sprintf(", and a witness has seen more of it: %v", s.Objection)
		e.Data = effect + "Records are lost, so the log cannot be accepted."
		e.Do = "If the former primary has the whole log, go back to it. Otherwise stop all " +
			"coordinators, and run\n  " + adopt
		return e
	}
	e.Data = effect + "If a decision was lost, going on would roll back a part of a committed " +
		"transaction."
	e.Do = "If this server has every commit of the former one, run\n  gavel log accept DIR " +
		"--config FILE\nwith the coordinator's settings file, or its --resource and --witness " +
		"flags. Then start the coordinators again.\nIf commits may be lost, stop all " +
		"coordinators, and run\n  " + adopt
	return e
}
