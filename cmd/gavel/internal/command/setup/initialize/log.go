package initialize

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/witnesses"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// logState is what is known of a log that exists.
type logState struct {
	id txn.LogID
	// owner is the address of the coordinator that works on a shared log, or empty.
	owner string
	// epoch is that of a shared log. It is zero if no coordinator has opened it.
	epoch txn.Epoch
}

// findLog returns an error that wraps txlog.ErrNotALog if the place has none.
func (s *setup) findLog(ctx context.Context, text string) (logState, error) {
	at, err := logstore.Parse(text)
	if err != nil {
		return logState{}, err
	}
	if !logstore.IsShared(at) {
		info, err := txlog.Stat(vfs.OS(), at)
		return logState{id: info.ID}, exit.WrapLogError(text, err)
	}
	store, err := place.Connect(ctx, s.src.Getenv, at)
	if err != nil {
		return logState{}, err
	}
	defer store.Close()
	tip, err := store.Tip(ctx)
	state := logState{id: tip.Log, epoch: tip.Epoch}
	if err == nil && tip.Working {
		state.owner, _, err = store.Owner(ctx)
	}
	return state, exit.WrapLogError(text, err)
}

func (s *setup) planLog(ctx context.Context) (err error) {
	s.set.Data = cmp.Or(s.set.Data, filepath.Join(filepath.Dir(s.file), "log"))
	sec := s.plan.addSection("log", s.set.Data)
	// readableAt is a place at which the log can be looked for now. It is empty if there is none.
	readableAt := s.set.Data
	if logstore.InPostgres(s.set.Data) && !s.hasFile {
		if readableAt, err = s.planLogDatabase(ctx, sec); err != nil {
			return err
		}
	}
	if s.sql {
		return nil
	}
	state, err := logState{}, txlog.ErrNotALog
	if readableAt != "" {
		state, err = s.findLog(ctx, readableAt)
	}
	switch {
	case err == nil:
		sec.keep("log " + state.id.String())
		s.logStatusErr = s.readLogStatus(ctx, readableAt)
	case errors.Is(err, txlog.ErrNotALog):
		if err := s.checkNoLogIsLost(ctx); err != nil {
			return err
		}
		if slices.ContainsFunc(s.databases, (*database).isSetUp) {
			sec.note("a database has gavel's tables already; if they have a log too, " +
				"give its settings by --config")
		}
		sec.add("create", s.describeNewLog(), s.createLog)
	default:
		return err
	}
	s.warnOfSwitchover(sec, errors.Is(err, txlog.ErrNotALog))
	s.planWitnessDir(sec)
	return s.planRegistration(ctx, sec, state.id)
}

// planRegistration stores the log's id in gavel.witness, so a run from another directory finds
// that the databases have a log. The row has no position, so it neither confirms nor rejects a log.
// id is zero if the log is new.
func (s *setup) planRegistration(ctx context.Context, sec *section, id txn.LogID) error {
	return s.forEachDatabase(ctx, func(ctx context.Context, d *database) error {
		// The row could be the first change that a subscriber cannot apply.
		if d.pg == nil || d.pg.effects.publications.Names != "" {
			return nil
		}
		if isNeeded, err := s.needsRegistration(ctx, d, id); err != nil || !isNeeded {
			return err
		}
		sec.add("record", "the log's id at "+d.name, func(ctx context.Context) error {
			state, err := s.findLog(ctx, s.set.Data)
			if err != nil {
				return err
			}
			return d.execStep("INSERT INTO gavel.witness (log, epoch, lsn) VALUES ('" +
				state.id.String() + "', 0, 0) ON CONFLICT DO NOTHING")(ctx)
		})
		return nil
	})
}

// needsRegistration reports whether a database lacks the log's row, and the administrator can add
// the row.
func (s *setup) needsRegistration(
	ctx context.Context, d *database, id txn.LogID,
) (isNeeded bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	err = withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) error {
		table, err := pgbranch.LookWitness(ctx, session.Conn)
		if isNeeded = !table.Exists; err != nil || isNeeded || table.Fault != "" {
			return err
		}
		row, err := session.QueryRow(ctx, "SELECT 1 FROM gavel.witness WHERE log = $1", id.String())
		isNeeded = row == nil
		return err
	})
	return isNeeded, err
}

func (s *setup) describeNewLog() string {
	switch {
	case !logstore.IsShared(s.set.Data):
		return "a new log; this directory must survive, like the databases"
	case !logstore.InPostgres(s.set.Data):
		return "a new log"
	case s.isLossless:
		return "a new log, which goes on after a failover of its server"
	}
	return "a new log, which stops after a failover of its server, because --lossless is not set"
}

func (s *setup) createLog(ctx context.Context) error {
	at, err := logstore.Parse(s.set.Data)
	if err == nil {
		_, err = place.Create(ctx, s.io, at, nil, s.isLossless)
	}
	return exit.WrapLogError(s.set.Data, err)
}

// checkNoLogIsLost refuses a new log if there is evidence of another one. A new log cannot finish
// the branches of the old one, and shares no locks or idempotency keys with it.
func (s *setup) checkNoLogIsLost(ctx context.Context) error {
	evidence := s.file + " was written for one"
	find := "Find the log or its disk. If you have moved it, correct the paths in that file."
	if !s.hasFile {
		find = "Run this in the directory of the first gavel init, or name the log by --config " +
			"or --data."
		var err error
		if evidence, err = s.findOtherLog(ctx); err != nil || evidence == "" {
			return err
		}
	}
	create := "gavel log init"
	if s.isLossless {
		create += " --lossless"
	}
	// The "--" keeps the Suggester from adding the witnesses, which would refuse again.
	create += " -- " + exit.QuotePlace(s.set.Data)
	if s.logServer != "" {
		create += "  # --sql prints how to create its role and database"
	}
	return &exit.Error{Code: exit.Refused, Err: txlog.ErrNotALog,
		What: fmt.Sprintf("There is no log in %s, but %s.", s.set.Data, evidence),
		Data: "Nothing was changed. Databases may have prepared branches whose outcome only " +
			"that log has.",
		Do: find + " If it is lost for good, see `gavel recover --rebuild --help`. If you want " +
			"a separate log, or there never was one, create it and run this again:\n" + create}
}

// findOtherLog returns what shows that the databases have served a log, or "".
func (s *setup) findOtherLog(ctx context.Context) (evidence string, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	refs := map[string]string{}
	for _, d := range s.databases {
		if evidence, err := findLogAt(ctx, d); err != nil || evidence != "" {
			return evidence, err
		}
		if evidence, err := s.findEarlierSetUp(ctx, d); err != nil || evidence != "" {
			return evidence, err
		}
		refs[d.name] = d.adminRef
	}
	hasSeen, err := witnesses.HaveSeenLog(ctx, s.src, refs)
	// The witnesses have a shorter time limit than the step.
	for errors.Is(err, witness.ErrNoAnswer) && pause.For(ctx, time.Second) {
		hasSeen, err = witnesses.HaveSeenLog(ctx, s.src, refs)
	}
	if err != nil || !hasSeen {
		return "", err
	}
	return "a witness in the resources saw one", nil
}

// findEarlierSetUp returns evidence of a log that has no row in gavel.witness, or "".
func (s *setup) findEarlierSetUp(ctx context.Context, d *database) (evidence string, err error) {
	if d.pg != nil {
		// Earlier releases recorded no log and marked no role. An interrupted run in this directory
		// has left its secrets.
		mayLackRow := !d.pg.isRoleMarked || d.pg.effects.publications.Names != ""
		if mayLackRow && d.hasRole && !d.mayCreateLoggedTables() && d.source == fromAdmin &&
			!exists(s.secretPath("")) {
			return "resource " + d.name + " was set up elsewhere", nil
		}
		return "", nil
	}
	return s.findMySQLDeployment(ctx, d)
}

// listActivity returns the coordinators and prepared branches of all logs at a database.
func listActivity(ctx context.Context, d *database) (participant.Listing, error) {
	opened, err := resource.Open(ctx, d.name, d.admin, resource.Options{})
	if err != nil {
		return participant.Listing{}, err
	}
	defer opened.Close()
	listing, err := opened.Manager.List(ctx, txn.Fence{})
	if errors.Is(err, xabranch.ErrNoSetup) || errors.Is(err, pgbranch.ErrNoPositions) {
		return participant.Listing{}, nil // No coordinator can have worked there.
	}
	return listing, err
}

func findLogAt(ctx context.Context, d *database) (evidence string, err error) {
	listing, err := listActivity(ctx, d)
	if d.admin.Kind == resource.KindMySQL {
		// XA RECOVER also lists the branches of the server's other databases.
		listing.Branches = slices.DeleteFunc(listing.Branches,
			func(b participant.Listed) bool { return !b.Ours })
	}
	switch {
	case err != nil:
		return "", fmt.Errorf("resource %s: look for other logs: %w", d.name, err)
	case len(listing.Coordinators) > 0:
		return fmt.Sprintf("a coordinator of log %s works at resource %s",
			listing.Coordinators[0].Log, d.name), nil
	case len(listing.Branches) > 0:
		return fmt.Sprintf("resource %s has the prepared branch %s", d.name,
			listing.Branches[0].Name), nil
	}
	return "", nil
}

// planWitnessDir gives a shared log a witness on this machine if no resource can be one. The
// coordinator cannot tell a copy of the log's server from a standby server, and accepts neither.
func (s *setup) planWitnessDir(sec *section) {
	canWitness := func(d *database) bool {
		return d.pg != nil && parseSystemID(d.server) != parseSystemID(s.logServer)
	}
	if s.hasFile || !logstore.IsShared(s.set.Data) || slices.ContainsFunc(s.databases, canWitness) {
		return
	}
	s.set.Witness = filepath.Join(filepath.Dir(s.file), "witness")
	if !exists(s.set.Witness) {
		sec.add("create", "the directory "+s.set.Witness+", because no resource can be the "+
			"log's witness", func(context.Context) error { return makeDir(s.set.Witness) })
	}
}
