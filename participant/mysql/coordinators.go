package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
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
	known, err := listResolvers(ctx, s)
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
		switch {
		case c.Session == "", f == txn.Fence{} && r.shared.Holds(c.Log):
		case c.Log == f.Log:
			isConnected = c.Epoch == f.Epoch
		default:
			others = append(others, c)
		}
	}
	return others, isConnected, nil
}

// listResolvers returns each log whose resolver lock was ever taken here, with its last epoch.
func listResolvers(ctx context.Context, s *session) (all []participant.Coordinator, err error) {
	rows, err := s.QueryContext(ctx, fmt.Sprintf(
		"SELECT log, epoch FROM gavel.resolver WHERE db = %d ORDER BY log", s.databaseID))
	if err != nil {
		return nil, err
	}
	for rows.Next() && err == nil {
		var c participant.Coordinator
		err = rows.Scan(&c.Log, &c.Epoch)
		all = append(all, c)
	}
	return all, errors.Join(err, rows.Err(), rows.Close())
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
