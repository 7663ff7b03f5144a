package checkup

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// CheckResources asks all resources about themselves at once, and waits as long as limit for each.
func CheckResources(ctx context.Context, limit time.Duration, opened []resource.Opened) []Finding {
	found := make([][]Finding, len(opened))
	var all sync.WaitGroup
	for i, o := range opened {
		all.Go(func() { found[i] = checkResource(ctx, limit, o) })
	}
	all.Wait()
	merged := dropRepeatedWarnings(mergeConnections(slices.Concat(found...)))
	return slices.Concat(merged, checkDelegates(merged), checkDelegateSlots(merged))
}

// checkDelegateSlots warns of a delegate without slots that is not the only delegate.
func checkDelegateSlots(found []Finding) (warnings []Finding) {
	var all []dbsetup.Delegate
	for _, f := range found {
		if f.delegate.Name != "" {
			all = append(all, f.delegate)
		}
	}
	for i, d := range all {
		if d.LacksSlots && len(all) > 1 {
			warnings = append(warnings, Warn(d.Name, dbsetup.RestartFix, "%s",
				d.DescribeConflict(all[(i+1)%len(all)].Name)))
		}
	}
	return warnings
}

// checkDelegates warns of the XA that remains with several MySQL or MariaDB delegates. Their
// adapters cannot: each sees one database, and only its recent XA branches.
func checkDelegates(found []Finding) []Finding {
	var names []string
	for _, f := range found {
		if f.isMySQLDelegate {
			names = append(names, f.Subject)
		}
	}
	if len(names) < 2 {
		return nil
	}
	what, fix := dbsetup.DescribeRemainingXA(names)
	return []Finding{Warn(names[len(names)-1], fix, "%s", what)}
}

// dropRepeatedWarnings keeps each warning about a MySQL or MariaDB server at its first resource.
func dropRepeatedWarnings(found []Finding) []Finding {
	type warning struct {
		server    uint64
		what, fix string
	}
	seen := map[warning]bool{}
	return slices.DeleteFunc(found, func(f Finding) bool {
		w := warning{f.mysqlServer, f.What, f.Fix}
		isRepeated := seen[w]
		seen[w] = f.mysqlServer != 0 && f.Level == participant.LevelWarn.String()
		return isRepeated
	})
}

// checkResource asks one resource about itself.
func checkResource(ctx context.Context, limit time.Duration, o resource.Opened) []Finding {
	describer, ok := o.Manager.(participant.Describer)
	if !ok {
		return []Finding{Fail(o.Name, "", "the adapter cannot identify its database")}
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	d, err := describer.Describe(ctx)
	if err != nil {
		return []Finding{describeErrorFinding(o, err)}
	}
	found := []Finding{OK(o.Name, "%s %s, identity %s", d.Kind, d.Version, d.Identity)}
	found[0].database = d.Identity
	found[0].isMySQLDelegate = d.Kind == resource.KindMySQL && d.Delegate
	found[0].delegate, _ = dbsetup.AsDelegate(o.Name, d)
	for _, c := range d.Findings() {
		if strings.HasSuffix(c.Fix, "# prints the fix for that URL") { // See package pgsession.
			c.Fix = findSessionsFix(ctx, limit, o)
		}
		f := FromCheck(o.Name, c)
		if d.Kind == resource.KindMySQL {
			f.mysqlServer = d.Identity.System
		}
		found = append(found, f)
	}
	l, err := o.Manager.List(ctx, txn.Fence{})
	if err != nil {
		return found // The other checks say why.
	}
	return slices.Concat(found, checkSharedDatabase(o, l), checkConnections(o.Name, d.Kind, l))
}

// findSessionsFix returns the fix for the URL at which a resource fails to run the SQL of clients.
func findSessionsFix(ctx context.Context, limit time.Duration, o resource.Opened) string {
	if o.SQL == nil {
		return "check the role and the password in the sidecar's --sql URL"
	}
	for _, f := range CheckApplication(ctx, limit, o) {
		if f.Level != participant.LevelOK.String() {
			return f.Fix
		}
	}
	return "point the URL of --execute at the primary of the resource's database"
}

// checkConnections compares the coordinator's need and the current use with the server's limit.
func checkConnections(name, kind string, l participant.Listing) []Finding {
	c := l.Connections
	if c.Limit == 0 {
		return nil
	}
	f := OK(name, "an idle coordinator needs %d of the server's %d connections", c.Needed, c.Limit)
	if shortage := c.Shortage(); shortage != "" {
		query := sessionCountsSQL
		if kind != resource.KindPostgres {
			query = "SELECT user, COUNT(*) FROM information_schema.processlist GROUP BY 1;"
		}
		f = Warn(name, query+" -- "+ConnectionsFix, "the server %s", shortage)
	}
	f.connections = c
	return []Finding{f}
}

const sessionCountsSQL = "SELECT usename, count(*) FROM pg_stat_activity GROUP BY 1;"

// ConnectionsFix is the fix for a server that is short of connections.
const ConnectionsFix = "raise max_connections, or shrink the applications' pools; " +
	"gavel_max_connections=N in a resource's URL sets gavel's share"

// mergeConnections keeps one finding about the connections of each server, at its first resource.
// Only the resource that connected last knows the whole need.
func mergeConnections(found []Finding) (merged []Finding) {
	indexes := map[string]int{}
	for _, f := range found {
		switch i, isKnown := indexes[f.connections.Server]; {
		case !isKnown || f.connections.Server == "":
			indexes[f.connections.Server] = len(merged)
			merged = append(merged, f)
		case f.connections.Needed > merged[i].connections.Needed:
			f.Subject = merged[i].Subject
			merged[i] = f
		}
	}
	return merged
}

// SharedDatabaseFix is the fix for several logs at one database.
const SharedDatabaseFix = "let all applications of this database use one coordinator, or " +
	"coordinators that share one log"

// checkSharedDatabase warns of a database at which more than one log works. Coordinators within
// applications cannot be asked, so it asks the database.
func checkSharedDatabase(o resource.Opened, l participant.Listing) []Finding {
	var logs []string
	for _, c := range l.Coordinators {
		logs = append(logs, c.Log.String())
	}
	slices.Sort(logs)
	if logs = slices.Compact(logs); len(logs) < 2 {
		return nil
	}
	return []Finding{Warn(o.Name, SharedDatabaseFix, "the logs %s work here: they share no locks "+
		"or idempotency keys, and refuse consistent reads of two databases that they share",
		strings.Join(logs, ", "))}
}

// describeErrorFinding is about a resource that cannot be looked at. A server that refuses was
// reached.
func describeErrorFinding(o resource.Opened, err error) Finding {
	refusal, refused := errors.AsType[*pgconn.PgError](err)
	denied, isDenied := errors.AsType[*mysql.MySQLError](err)
	switch {
	case errors.Is(err, postgres.ErrPooler):
		return Fail(o.Name, "name the address of the server itself for this resource; "+
			"applications may use the pooler", "%v", err)
	case errors.Is(err, login.ErrUnavailable):
		return Fail(o.Name, "restore the password file or command that the URL names", "%v", err)
	case refused:
		return Fail(o.Name, postgresLoginFix(o.Target, refusal.Code), "%v", err)
	case isDenied:
		return Fail(o.Name, mysqlLoginFix(o.Target, denied.Number), "%v", err)
	}
	what := "the address of " + o.Target.String() + " is correct"
	if o.Kind == resource.KindGRPC {
		what = "the address " + o.Target.String() + " and the certificate files are correct"
	}
	f := Fail(o.Name, "check that "+what+", and that it is running", "%v", err)
	if o.Kind == resource.KindGRPC {
		f.Fix += "; if the error is from a sidecar's database, give doctor that database's URL " +
			"as the --resource"
	}
	if o.Target.Kind == resource.KindPostgres {
		if c, err := pglogin.ParseDSN(o.Target.DSN); err == nil {
			f.Fix = ui.ShellJoin("pg_isready", "-h", c.ConnConfig.Host, "-p",
				strconv.Itoa(int(c.ConnConfig.Port))) + "  # " + f.Fix
		}
	}
	f.Unreachable = true
	return f
}
