package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// isBranchSQL selects the names with gavel's prefix. The slash is the byte after the dot. The range
// needs collation "C": other collations largely ignore punctuation, and would match wrong names.
const isBranchSQL = `gid COLLATE "C" >= 'gavel1.' AND gid COLLATE "C" < 'gavel1/'`

// stateSQL runs before listSQL, and checks the recovery state because a standby's list is empty. A
// server cannot re-enter recovery during a connection, so the list then comes from a primary. The
// next XID is needed to extend the listed 32-bit XIDs to 64 bits.
const stateSQL = `SELECT pg_is_in_recovery()::text,
		pg_snapshot_xmax(pg_current_snapshot())::text,
		current_setting('max_prepared_transactions'), ` + pgserver.IsChosenSQL + `::text`

// countSQL returns four counts of prepared transactions: all on the server, other programs' in this
// database, abandoned probes, and the log's branches in all databases. With 100,000 prepared
// transactions, counting is slower than a lookup by name. The last column counts connections.
func countSQL(log txn.LogID) string {
	return fmt.Sprintf(`SELECT count(*)::text, (count(*) FILTER (
		WHERE database = current_database() AND NOT (`+isBranchSQL+`)))::text,
		(count(*) FILTER (WHERE `+isOldProbeSQL+`))::text,
		(count(*) FILTER (WHERE starts_with(gid, '%s%s.')))::text, (`+connectionsSQL+`)
	FROM pg_prepared_xacts`, txn.NamePrefix, log)
}

// listSQL lists this database's branches that match condition. It checks session_user, as SET ROLE
// does. Only a superuser can finish the branches of a dropped role. The last column reports whether
// granting the owner to the login role would help. It is false if the membership would be circular,
// or if the owner is a superuser, which counts as a member of every role.
func listSQL(condition string) string {
	return fmt.Sprintf(`SELECT gid, transaction::text, coalesce(owner, ''),
		coalesce(pg_has_role(session_user, owner, `+pgserver.SetRolePrivilege+`),
			(SELECT rolsuper FROM pg_roles WHERE rolname = session_user),
			false)::text,
		(extract(epoch FROM clock_timestamp() - prepared) * 1000)::bigint::text,
		coalesce(NOT pg_has_role(owner, session_user, 'MEMBER'), false)::text
		FROM pg_prepared_xacts WHERE database = current_database() AND %s
		ORDER BY gid COLLATE "C" LIMIT %d`, condition, participant.MaxListed+1)
}

// listing is the parsed result of one query of pg_prepared_xacts.
type listing struct {
	place       pgbranch.Place
	branches    []participant.Listed
	unknown     int
	used, limit int
	// ownUsed is the part of used that belongs to the caller's log.
	ownUsed     int
	connections int
	truncated   bool
	// hasOldProbes is set if an interrupted Describe has left test transactions.
	hasOldProbes bool
	// isChosen is set if the operator has chosen the database as the delegate.
	isChosen bool
}

// listPrepared verifies the server, lists its branches, and reads its position again, all on one
// session. count is the result of [countSQL], or empty.
func (r *Resource) listPrepared(
	ctx context.Context, s *session, condition, count string,
) (listing, error) {
	_, before := r.shared.Past.Known()
	place, err := r.inspectServer(ctx, s, before)
	if err != nil {
		return listing{}, err
	}
	sql := stateSQL + "; " + listSQL(condition)
	if count != "" {
		sql += "; " + count
	}
	results, err := queryAll(ctx, s.PgConn, sql)
	if err != nil {
		return listing{}, fmt.Errorf("postgres: list %s: %w", r.config.Name, err)
	}
	if results[0][0][0] != "false" {
		return listing{}, fmt.Errorf("%w: %s", ErrStandby, r.config.Name)
	}
	// Read the position after the list, so it follows every listed PREPARE. With an earlier
	// position, a branch that a failover lost could appear to precede the timeline switch.
	after, err := r.inspectServer(ctx, s, place.Position)
	if err != nil {
		return listing{}, err
	}
	l := listing{place: after}
	if err := l.readResults(r, s, results); err != nil {
		return listing{}, fmt.Errorf("postgres: list %s: %w", r.config.Name, err)
	}
	if slices.ContainsFunc(l.branches, func(b participant.Listed) bool { return !b.Ours }) {
		// A rotation may have moved the owner role to a new login.
		return l, r.connector.checkLogin(ctx, s)
	}
	return l, nil
}

// inspectServer identifies and verifies a session's server. before is the highest position that was
// known before the call.
func (r *Resource) inspectServer(
	ctx context.Context, s *session, before txn.Position,
) (pgbranch.Place, error) {
	place, err := pgbranch.Look(ctx, s.PgConn)
	if err != nil {
		return place, fmt.Errorf("postgres: look at %s: %w", r.config.Name, err)
	}
	return place, r.connector.verifyServer(place, before)
}

func (l *listing) readResults(r *Resource, s *session, results [][][]string) error {
	next, err1 := strconv.ParseUint(results[0][0][1], 10, 64)
	limit, err2 := strconv.Atoi(results[0][0][2])
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	l.limit, l.isChosen = limit, results[0][0][3] == "true"
	if len(results) > 2 {
		if err := l.readCounts(results[2][0]); err != nil {
			return err
		}
	}
	for _, row := range results[1] {
		if len(l.branches) == participant.MaxListed {
			l.truncated = true
			break
		}
		name, err := txn.ParseName(row[0])
		if err != nil {
			l.unknown++ // The name has gavel's prefix, but is not a branch.
			continue
		}
		b, err := l.readBranch(name, row, next)
		if err != nil {
			return err
		}
		if !b.Ours {
			b.Blocked = r.explainBlocked(s, b, row[5] == "true")
		}
		l.branches = append(l.branches, b)
	}
	return nil
}

func (l *listing) readCounts(row []string) error {
	used, err1 := strconv.Atoi(row[0])
	unknown, err2 := strconv.Atoi(row[1])
	own, err3 := strconv.Atoi(row[3])
	l.used, l.unknown, l.ownUsed, l.hasOldProbes = used, unknown, own, row[2] != "0"
	connections, err4 := strconv.Atoi(row[4])
	l.connections = connections
	return cmp.Or(err1, err2, err3, err4)
}

func (l *listing) readBranch(name txn.Name, row []string, next uint64) (participant.Listed, error) {
	xid, err1 := strconv.ParseUint(row[1], 10, 32)
	age, err2 := strconv.ParseInt(row[4], 10, 64)
	if err1 != nil || err2 != nil {
		return participant.Listed{}, fmt.Errorf("row %q: transaction %w, age %w", row, err1, err2)
	}
	return participant.Listed{
		Name:  name,
		Owner: row[2],
		Ours:  row[3] == "true",
		Age:   time.Duration(age) * time.Millisecond,
		Evidence: txn.Evidence{Identity: l.place.Identity, Position: l.place.Position,
			XID: fullXID(uint32(xid), next)},
	}, nil
}

// fullXID extends a 32-bit XID to 64 bits. Concurrent XIDs are less than 2^31 apart, so the result
// is the candidate closest to next.
func fullXID(low uint32, next uint64) uint64 {
	return next + uint64(int64(int32(low-uint32(next))))
}

func (r *Resource) findPrepared(
	ctx context.Context, s *session, names []txn.Name,
) (map[txn.Name]participant.Listed, error) {
	var condition strings.Builder
	condition.WriteString("gid IN (''")
	for _, name := range names {
		condition.WriteString(", '" + name.String() + "'")
	}
	condition.WriteString(")")
	l, err := r.listPrepared(ctx, s, condition.String(), "")
	if err != nil {
		return nil, err
	}
	found := make(map[txn.Name]participant.Listed, len(l.branches))
	for _, b := range l.branches {
		found[b.Name] = b
	}
	return found, nil
}
