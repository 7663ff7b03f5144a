package initialize

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/participant"
)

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
	reserve := c.Needed + checkup.SpareConnections
	roles = slices.Compact(slices.Sorted(slices.Values(roles)))
	var advice string
	switch {
	case f.hasReserve || f.limit < reserve+len(roles):
	case f.canReserve:
		advice = "\n" + checkup.FormatReserve(d.pg.slots.Provider, d.role, reserve)
	default:
		for _, role := range roles {
			advice += "\n" + checkup.FormatRoleLimit(role, (f.limit-reserve)/len(roles))
		}
	}
	if advice != "" {
		sec.note("to reserve connections for recovery:" + advice)
	}
}
