package groups

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/internal/postgres/pgvalues"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

const (
	connectTimeout = 5 * time.Second
	maxIdleTime    = time.Minute
	// askTimeout is short, because a coordinator that has lost its log will not learn the outcome.
	// Clients ask its successor.
	askTimeout = time.Second
)

// group is that of one client at one set of resources.
type group struct {
	*pgxtx.Group
	id groupID
	// dbs are in the order of their names.
	dbs   []*pgxtx.DB
	pools []*pgxpool.Pool
	// resultBytes is the size of the results of the requests in progress.
	resultBytes atomic.Int64
	// caller has the rights and the quota of the latest request.
	caller atomic.Pointer[coordinator.Caller]

	// The Runner's mutex guards these. bytes is the size of the requests in progress.
	bytes    int
	lastUsed time.Time
}

func (r *Runner) openGroup(id groupID) (*group, error) {
	g := &group{id: id}
	cfg := pgxtx.GroupConfig{Timeout: r.timeout, Patience: min(50*time.Millisecond, r.timeout/20),
		Setup: map[string]string{}}
	if id.principal != "" {
		cfg.Name = wire.Cut("group of "+id.principal, txn.MaxLabelLen)
	}
	for name := range strings.SplitSeq(id.resources, ",") {
		o := r.resources[name]
		pool, setup, err := openPool(o.SQL)
		if err != nil {
			g.close()
			return nil, err
		}
		// No coordinator would finish a branch that is prepared at another database. Expect also
		// keeps the group from committing without the coordinator, which checks rights and quotas.
		db := pgxtx.New(name, pool, pgxtx.OwnerRole(o.SQL.OwnerRole), pgxtx.Expect(o.Identity()))
		g.pools, g.dbs, cfg.Setup[name] = append(g.pools, pool), append(g.dbs, db), setup
	}
	// The coordinator's answer names the resources that lag.
	opts := []client.Option{client.AskFor(askTimeout), client.Plan(txn.PlanClassic),
		client.OnLag(func(context.Context, txn.ID, []string) {})}
	if id.isolation == gavelv1.Isolation_ISOLATION_READ_COMMITTED {
		opts = append(opts, client.Isolation(client.ReadCommitted))
	}
	g.Group = pgxtx.NewGroup(client.New(decider{r.coordinator, &g.caller}, opts...), g.dbs, cfg)
	return g, nil
}

// openPool does not connect. setup sets the formats of values, as for other requests.
func openPool(t *resource.Target) (_ *pgxpool.Pool, setup string, _ error) {
	cfg, err := pglogin.ParseDSN(t.DSN)
	if err != nil {
		return nil, "", err
	}
	// The second connection looks for the holder of a lock.
	cfg.MaxConns, cfg.MinConns, cfg.MaxConnIdleTime = 2, 0, maxIdleTime
	cfg.BeforeConnect = func(ctx context.Context, config *pgx.ConnConfig) error {
		current, err := pglogin.Config(ctx, t.DSN, t.Credentials())
		if err != nil {
			return err
		}
		*config = *current
		config.ConnectTimeout, config.BuildFrontend = connectTimeout, pgvalues.NewFrontend
		config.RuntimeParams["application_name"] = "gavel group"
		pgsettings.ConfigureClient(&config.Config)
		return nil
	}
	cfg.AfterRelease = resetSession
	pglogin.ReplaceDroppedLogins(cfg, t.Credentials())
	setup = pgsettings.ConfigureClient(&cfg.ConnConfig.Config)
	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	return pool, setup, err
}

// resetSession is DISCARD ALL for what a statement of a group can leave, and keeps the prepared
// statements. If it fails, the pool closes the connection.
func resetSession(conn *pgx.Conn) bool {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	return conn.PgConn().Exec(ctx, "RESET ALL; RESET ROLE; DISCARD SEQUENCES; "+
		"SELECT pg_catalog.pg_advisory_unlock_all()").Close() == nil
}

func (g *group) findDB(resource string) *pgxtx.DB {
	hasName := func(db *pgxtx.DB) bool { return db.Resource() == resource }
	return g.dbs[slices.IndexFunc(g.dbs, hasName)]
}

func (g *group) close() {
	for _, pool := range g.pools {
		pool.Close()
	}
}

// decider makes the calls of a group in the name of its client.
type decider struct {
	coordinator server.Coordinator
	caller      *atomic.Pointer[coordinator.Caller]
}

func (d decider) withCaller(ctx context.Context) context.Context {
	return coordinator.WithCaller(ctx, *d.caller.Load())
}

// Begin implements client.Decider.
func (d decider) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	return d.coordinator.Begin(d.withCaller(ctx), r)
}

// Commit implements client.Decider.
func (d decider) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	return d.coordinator.Commit(d.withCaller(ctx), r)
}

// Outcome implements client.Decider.
func (d decider) Outcome(ctx context.Context, id txn.ID) (txn.Result, error) {
	return d.coordinator.Outcome(d.withCaller(ctx), id)
}

// Rollback implements client.Rollbacker.
func (d decider) Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error) {
	return d.coordinator.Rollback(d.withCaller(ctx), id, reason)
}
