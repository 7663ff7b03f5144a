package initialize

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

const usedByCoordinator = "a coordinator uses this database"

// removal plans --remove. It drops objects by name and never with CASCADE. If it cannot prove that
// init created a role, schema or grant, that object stays.
type removal struct {
	*setup
	// logged is the state of the settings file's log, or nil if there is no log.
	logged *protocol.State
	// recorded has the lines of [additionsFile].
	recorded []string
	// loaded has the resources of the running coordinator.
	loaded []txn.ResourceInfo
	// remaining has the URLs of the resources that stay in the settings file.
	remaining map[string]databaseURL
	// releasedUses counts the rows of pg_shdepend that the plan deletes, by [database.accountKey].
	releasedUses map[string]int
	// droppedGrants counts the rows of pg_shdepend for dropped tables and functions, likewise.
	droppedGrants map[string]int
	// isRoleGone is set for the roles that are missing after the plan, by [database.accountKey].
	isRoleGone map[string]bool
}

func (s *setup) validateRemoval() (err error) {
	s.flags.Visit(func(f *pflag.Flag) {
		if !slices.Contains([]string{"remove", "resource", "role", "config", "apply", "sql",
			"timeout"}, f.Name) {
			err = exit.Usagef("Leave the flag out. --remove takes all of gavel out of a database.",
				"--%s cannot be used with --remove", f.Name)
		}
	})
	if err == nil && (len(s.databases) == 0 || s.apply && len(s.refs) == 0) {
		err = exit.Usagef("For example: gavel init --remove --resource orders=env:ORDERS_ADMIN",
			"--resource must name each database to remove, with an administrator's URL")
	}
	return err
}

func (s *setup) planRemoval(ctx context.Context) (err error) {
	r := &removal{setup: s, remaining: map[string]databaseURL{}, releasedUses: map[string]int{},
		droppedGrants: map[string]int{}, isRoleGone: map[string]bool{}}
	for _, d := range s.databases {
		delete(s.set.Resource, d.name)
	}
	for name, ref := range s.set.Resource {
		text, err := s.src.Lookup(ref)
		if err != nil {
			return exit.Usagef("", "resource %s: %v", name, err)
		}
		r.remaining[name] = splitURL(text)
	}
	if r.recorded, err = s.readAdditions(); err != nil {
		return err
	}
	if err := r.readLog(ctx); err != nil {
		return err
	}
	if err := r.askCoordinator(ctx); err != nil {
		// The databases are still checked for the coordinator's sessions.
		fmt.Fprintln(s.io.Err, "warning: cannot list the resources of the running coordinator:",
			exit.Classify(err).What)
	}
	if err := s.forEachDatabase(ctx, r.planDatabaseRemoval); err != nil {
		return explainPlanError(err)
	}
	r.planFileRemoval()
	return nil
}

// explainPlanError replaces the advice to use --sql, which needs the same privileges to read.
func explainPlanError(err error) error {
	const numTableDenied = 1142
	if pgbranch.SQLState(err) != codeNoPrivilege && xabranch.Number(err) != numTableDenied {
		return err
	}
	e := *exit.Classify(err)
	e.Data, e.Do = "Nothing was changed.", "Pass an administrator's URL with --resource."
	return &e
}

// askCoordinator sets r.loaded. A coordinator may have no session at a resource that is paused or
// was just restarted.
func (r *removal) askCoordinator(ctx context.Context) error {
	if r.logged == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	addr, _, err := r.findCoordinator(ctx)
	if err != nil || addr == "" {
		return err
	}
	conn, err := r.dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	r.loaded, err = conn.Resources(ctx)
	return err
}

func (r *removal) readLog(ctx context.Context) error {
	if !r.hasFile {
		return nil
	}
	err := place.Read(ctx, r.io, r.set.Data, func(store logstore.Store) (err error) {
		r.logged, _, err = coordinator.ReadStateFrom(ctx, store)
		return err
	})
	if errors.Is(err, txlog.ErrNotALog) {
		return nil
	}
	return exit.WrapLogError(r.set.Data, err)
}

func (r *removal) planDatabaseRemoval(ctx context.Context, d *database) error {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	if err := r.checkName(ctx, d); err != nil {
		return err
	}
	sec := r.plan.addSection(d.name, d.describe())
	if _, isExecuted := r.set.Execute[d.name]; isExecuted {
		r.plan.refuse(sec, "delete its entry below the key execute in "+r.file)
	}
	if slices.ContainsFunc(r.loaded, func(l txn.ResourceInfo) bool { return l.Name == d.name }) {
		r.plan.refuse(sec, usedByCoordinator+". "+r.describeDetaching(d))
	}
	if r.logged == nil && d.isSetUp() {
		r.reportMissingLog(sec)
	}
	if id, isOpen := r.findOpenDecision(d); isOpen {
		r.plan.refuse(sec, "the log has the unfinished transaction "+id.String()+". "+
			r.describeRecovery())
	}
	if d.pg == nil {
		return r.planMySQLRemoval(ctx, sec, d)
	}
	return withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) error {
		if err := r.planTableRemoval(ctx, session, sec, d); err != nil || !r.isLastAtServer(d) {
			return err
		}
		return r.planRoleRemoval(ctx, session, sec, d)
	})
}

// reportMissingLog allows only --sql. Branches at other databases may wait for this database as
// their delegate, and only the log shows that.
func (r *removal) reportMissingLog(sec *section) {
	problem := r.file + " does not exist"
	if r.hasFile {
		problem = "there is no log in " + r.set.Data
	}
	problem += ", so unfinished transactions cannot be ruled out."
	if r.sql {
		sec.addComment("WARNING: " + problem)
	} else if r.isFirst("missing log") {
		r.plan.refuse(sec, problem+" Run this where you ran gavel init, or pass --config.\n"+
			"If the files are gone and no database has prepared branches, run the output of --sql.")
	}
}

// checkName refuses a --resource whose name and URL disagree with the settings file.
func (r *removal) checkName(ctx context.Context, d *database) error {
	if d.hasSidecar() {
		return nil
	}
	for name, u := range r.remaining {
		if u.server() == d.url.server() && u.database == d.url.database &&
			u.params["dbname"] == d.url.params["dbname"] {
			return exit.Usagef("Use that name in --resource.",
				"resource %s has the name %s in %s", d.name, name, r.file)
		}
	}
	if d.source != fromSettings {
		return nil
	}
	if err := r.checkLogin(ctx, d); err != nil || d.loginTask == "" {
		return err
	}
	// An interrupted run may have dropped the role, so only the URLs can be compared.
	d.loginTask = ""
	admin, err := r.completeURL(d.name, d.adminRef, d.admin)
	if err == nil && (admin.server() != d.url.server() || admin.database != d.url.database) {
		return r.otherDatabaseError(d)
	}
	return err
}

// findOpenDecision returns a logged transaction with a branch at d. Its recovery needs the
// database, even if only other databases still have prepared branches.
func (r *removal) findOpenDecision(d *database) (txn.ID, bool) {
	if r.logged == nil {
		return txn.ID{}, false
	}
	for _, decided := range r.logged.OpenDecisions() {
		for _, b := range decided.Commit.Branches {
			if r.logged.Resources()[b.RM-1].Name == d.name {
				return decided.Commit.ID, true
			}
		}
	}
	return txn.ID{}, false
}

func (r *removal) describeRecovery() string {
	if !r.hasFile {
		return "Stop the applications, and run the coordinator until it has finished them all."
	}
	return "Stop the applications, and run the coordinator until this list is empty:\n" +
		r.formatCommand("tx", "ls")
}

// markerRemovalFix cannot name gavel tx ls, because markers outlast their transactions.
const markerRemovalFix = "Stop the applications, and run the coordinator until it has deleted " +
	"the decisions. That usually takes a few seconds. This counts them:\n" +
	"SELECT count(decision) FROM gavel.marker;"

func (r *removal) describeDetaching(d *database) string {
	if d.source != fromSettings {
		return "Stop that coordinator."
	}
	return "Stop that coordinator, or take the resource out of it:\n" +
		r.formatCommand("resource", "drain", d.name) + "\n" +
		r.formatCommand("resource", "rm", d.name)
}

// listAtServer returns the databases of this run that share the server of d.
func (r *removal) listAtServer(d *database) []*database {
	return slices.DeleteFunc(slices.Clone(r.databases),
		func(other *database) bool { return other.server != d.server })
}

// isLastAtServer reports whether the objects of the whole server belong in the section of d.
func (r *removal) isLastAtServer(d *database) bool {
	all := r.listAtServer(d)
	return all[len(all)-1] == d
}

// isRemoved reports whether this run covers the named database at the server of d.
func (r *removal) isRemoved(d *database, name string) bool {
	return slices.ContainsFunc(r.listAtServer(d),
		func(other *database) bool { return other.database == name })
}

// findRemainingLogin returns a resource that stays and may log in with the role of d, or "". A
// read-only resource may be a standby of the server.
func (r *removal) findRemainingLogin(d *database) string {
	for _, name := range slices.Sorted(maps.Keys(r.remaining)) {
		u := r.remaining[name]
		mayShareRoles := u.server() == d.url.server() || u.params["gavel_read_only"] != ""
		if u.user == d.role && mayShareRoles ||
			d.passwordFile != "" && u.params[dsn.PasswordFileParam] == d.passwordFile {
			return name
		}
	}
	return ""
}

// hasGeneratedPassword reports whether init generated the role's password. Init does that only for
// a role that it creates, and earlier releases left no other evidence.
func (s *setup) hasGeneratedPassword(d *database) (bool, error) {
	if !s.isSecret(d.passwordFile) || !exists(d.passwordFile) {
		return false, nil
	}
	password, err := dsn.ReadPasswordFile(d.passwordFile)
	return strings.HasPrefix(password, passwordPrefix), err
}

// keepUnproven explains how to drop an object that may be the user's.
func keepUnproven(sec *section, object, statement string) {
	sec.keep(object + ": nothing shows that init created it. To drop it:\n" + statement + ";")
}

func (r *removal) planFileRemoval() {
	var names, files []string
	for _, d := range r.databases {
		if d.source == fromSettings {
			names = append(names, d.name)
		}
		if file := r.secretPath(d.name + ".url"); d.ref == "file:"+file {
			files = append(files, file)
		}
		if r.isRoleGone[d.accountKey()] && r.isSecret(d.passwordFile) &&
			r.findRemainingLogin(d) == "" {
			files = append(files, d.passwordFile, r.accountMarkFile(d))
		}
	}
	sec := r.plan.addSection("settings", r.file)
	r.planForgetting(sec)
	if len(names) > 0 {
		sec.add("remove", strings.Join(names, ", ")+"; all other lines stay", r.shrinkSettings)
	} else {
		sec.note("the file is missing, or has none of these resources")
	}
	for _, file := range files {
		if exists(file) && r.isFirst("delete", file) {
			sec.add("delete", file, func(context.Context) error { return os.Remove(file) })
		}
	}
	if r.logged == nil {
		return
	}
	if logstore.IsShared(r.set.Data) && len(names) > 0 && len(r.remaining) > 0 {
		sec.note("copy the file to the standby coordinators, and restart them")
	}
	r.plan.addSection("log", r.set.Data).keep("log " + r.logged.Log.String() +
		"; only you can know that no other database needs its decisions")
}
