package initialize

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// spareConnections is what a starting coordinator needs at a server in addition to its idle need.
const spareConnections = 4

type connectionFacts struct {
	// limit is the number of connections for roles that are not superusers.
	limit int
	// canReserve is set from PostgreSQL 16 on.
	canReserve bool
	// hasReserve is set if the other roles cannot use up the coordinator's connections.
	hasReserve bool
}

func surveyConnections(
	ctx context.Context, session *dbsetup.Session, d *database,
) (f connectionFacts, err error) {
	row, err := session.QueryRow(ctx, checkup.ReserveSQL, d.role)
	if err != nil {
		return f, err
	}
	f.canReserve, f.hasReserve = row[1] == "t", row[2] == "t"
	f.limit, err = strconv.Atoi(row[0])
	return f, err
}

// planReserve shows how to reserve connections for a new coordinator. Sessions that wait for a
// prepared branch can fill the server while no coordinator runs. The statements take connections
// away from the applications, so the operator must decide.
func (s *setup) planReserve(sec *section, d *database) {
	if !s.isFirst("connections", d.server) {
		return
	}
	f := d.pg.connections
	c := participant.Connections{Limit: f.limit}
	var roles []string
	for _, other := range s.databases {
		if other.server == d.server {
			c.Needed += participant.IdleConnections
			c.Budget = cmp.Or(c.Budget, other.admin.MaxServerConns)
			roles = append(roles, other.applications...)
		}
	}
	if shortage := c.Shortage(); shortage != "" {
		sec.note("the server " + shortage + "; " + checkup.ConnectionsFix)
		return
	}
	reserve := c.Needed + spareConnections
	roles = slices.Compact(slices.Sorted(slices.Values(roles)))
	var advice string
	switch {
	case f.hasReserve || f.limit < reserve+len(roles):
	case f.canReserve:
		advice = fmt.Sprintf("\nGRANT pg_use_reserved_connections TO %s;\n%s -- needs a restart",
			pgbranch.QuoteIdentifier(d.role),
			d.pg.slots.Provider.SettingAdvice("reserved_connections", strconv.Itoa(reserve)))
	default:
		for _, role := range roles {
			advice += fmt.Sprintf("\nALTER ROLE %s CONNECTION LIMIT %d;",
				pgbranch.QuoteIdentifier(role), (f.limit-reserve)/len(roles))
		}
	}
	if advice != "" {
		sec.note("to reserve connections for recovery:" + advice)
	}
}
