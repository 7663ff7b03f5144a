package doctor

import (
	"net"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// These checks compare a working installation with the needs of production. They only warn.

// checkSettings needs all settings of the coordinator, which only its file has.
func checkSettings(set settings.Coordinator) (found []checkup.Finding) {
	isInDirectory := set.Data != "" && !logstore.IsShared(set.Data)
	isExposed := !transport.Loopback(set.GRPC) || !transport.Loopback(set.HTTP)
	for _, c := range []struct {
		isFaulty  bool
		what, fix string
	}{
		{set.SilentClient == 0,
			"silent-client is not set, so a frozen application keeps its locks until its timeout",
			`add the line "silent-client: 5s" to the file, and restart the coordinator`},
		{isInDirectory,
			"a log in a directory allows no standby coordinator: rows stay locked until a restart",
			"if a restart takes too long for you, see docs/operations/availability.md"},
		{isInDirectory && set.Witness == "",
			"the log has no witness, so a restored volume snapshot may go unnoticed",
			`add the line "witness: DIR" to the file, with a directory on another disk`},
		{isExposed && set.TLS().IsZero(),
			"the coordinator accepts other machines without TLS",
			"see docs/operations/security.md#create-certificates"},
		{isExposed && set.Access == "",
			"there is no access file, so every client can use every resource",
			"see docs/operations/security.md#grant-permissions"},
	} {
		if c.isFaulty {
			found = append(found, checkup.Warn(subject, c.fix, "%s", c.what))
		}
	}
	return found
}

// checkStandbys leaves lost standbys to the verdict's advisory.
func (o *options) checkStandbys(r health.Report) []checkup.Finding {
	switch {
	case !logstore.IsShared(o.set.Data) || r.Standbys == nil || r.LostStandbys > 0:
		return nil
	case *r.Standbys == 0:
		return []checkup.Finding{checkup.Warn(subject,
			"start a second coordinator with the same settings, on another machine",
			"no standby coordinator is connected: rows stay locked while this one is down")}
	}
	return []checkup.Finding{checkup.OK(subject, "connected standby coordinators: %d", *r.Standbys)}
}

// checkDatabaseTLS warns if the certificate of a PostgreSQL on another machine is not verified.
func checkDatabaseTLS(name string, t resource.Target) []checkup.Finding {
	if t.Kind != resource.KindPostgres {
		return nil
	}
	parsed, err := pglogin.ParseDSN(t.DSN)
	if err != nil {
		return nil // The resource's own check reports the URL.
	}
	c := parsed.ConnConfig
	if strings.HasPrefix(c.Host, "/") || transport.Loopback(net.JoinHostPort(c.Host, "0")) ||
		c.TLSConfig != nil && !c.TLSConfig.InsecureSkipVerify {
		return nil
	}
	return []checkup.Finding{checkup.Warn(name,
		"add sslmode=verify-full and sslrootcert=FILE to the resource's URL",
		"the coordinator does not verify that it is connected to %s", c.Host)}
}
