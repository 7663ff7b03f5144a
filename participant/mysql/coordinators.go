package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// holdersChunk bounds the user locks that one query checks.
const holdersChunk = 64

// otherCoordinators lists the holders of other logs' resolver locks, and reports whether the caller
// holds its own resolver lock. With the zero fence it lists the logs whose lock is held by another
// process.
func (r *Resource) otherCoordinators(
	ctx context.Context, s *session, f txn.Fence,
) (others []participant.Coordinator, isConnected bool, err error) {
	known, isConnected, err := listResolvers(ctx, s, f)
	if xabranch.Number(err) == numNoTable {
		return nil, false, nil // no coordinator has ever worked here
	}
	for some := range slices.Chunk(known, holdersChunk) {
		if err == nil {
			err = findSessions(ctx, s, some)
		}
	}
	if err != nil {
		return nil, false, s.trackError(fmt.Errorf("mysql: look for coordinators: %w", err))
	}
	for _, c := range known {
		if c.Session != "" && (f != txn.Fence{} || !r.shared.Holds(c.Log)) {
			others = append(others, c)
		}
	}
	return others, isConnected, nil
}

// listResolvers returns each other log whose resolver lock was ever taken here, with its last
// epoch. It also reports whether the caller's epoch holds its resolver lock.
func listResolvers(
	ctx context.Context, s *session, f txn.Fence,
) (others []participant.Coordinator, isConnected bool, err error) {
	own := resolverLock{&sqlresource.Right[*session]{Log: f.Log, Control: s}}
	rows, err := s.QueryContext(ctx, fmt.Sprintf(`SELECT log, epoch, IS_USED_LOCK(%s) IS NOT NULL
		FROM gavel.resolver WHERE db = %d ORDER BY log`, own.lockName(), s.databaseID))
	if err != nil {
		return nil, false, err
	}
	for rows.Next() && err == nil {
		var c participant.Coordinator
		var isOwnLockHeld bool
		if err = rows.Scan(&c.Log, &c.Epoch, &isOwnLockHeld); c.Log == f.Log {
			isConnected = isOwnLockHeld && c.Epoch == f.Epoch
		} else {
			others = append(others, c)
		}
	}
	return others, isConnected, errors.Join(err, rows.Err(), rows.Close())
}

// findSessions sets the Session of each log whose resolver lock is held.
func findSessions(ctx context.Context, s *session, logs []participant.Coordinator) error {
	columns, holders := make([]string, len(logs)), make([]uint64, len(logs))
	into := make([]any, len(logs))
	for i, c := range logs {
		t := resolverLock{&sqlresource.Right[*session]{Log: c.Log, Control: s}}
		columns[i], into[i] = "COALESCE(IS_USED_LOCK("+t.lockName()+"), 0)", &holders[i]
	}
	err := s.QueryRowContext(ctx, "SELECT "+strings.Join(columns, ", ")).Scan(into...)
	for i, holder := range holders {
		if holder != 0 {
			logs[i].Session = fmt.Sprintf("connection %d", holder)
		}
	}
	return err
}
