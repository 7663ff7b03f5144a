package mysql

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// markerSet has the decision of each marker. An abort marker has a nil decision.
type markerSet map[txn.ID][]byte

const (
	readCommitted   = "READ COMMITTED"
	readUncommitted = "READ UNCOMMITTED"
)

// readMarkers returns the markers of ids that are visible at an isolation level.
func readMarkers(ctx context.Context, s *session, level string, ids []txn.ID) (markerSet, error) {
	found := markerSet{}
	for some := range slices.Chunk(ids, listChunk) {
		// Without SESSION, the level applies only to the following query.
		if _, err := s.ExecContext(ctx, "SET TRANSACTION ISOLATION LEVEL "+level); err != nil {
			return nil, err
		}
		err := queryMarkers(ctx, s, "txid IN ("+joinIDs(some, ", ")+")",
			func(id txn.ID, decision []byte) { found[id] = decision })
		if xabranch.Number(err) != 0 {
			// A query that fails before it opens a table leaves the level pending.
			_, resetErr := s.ExecContext(ctx, "ROLLBACK")
			s.broken = s.broken || resetErr != nil
		}
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

func queryMarkers(ctx context.Context, s *session, where string, add func(txn.ID, []byte)) error {
	rows, err := s.QueryContext(ctx, "SELECT txid, decision FROM gavel.marker WHERE "+where)
	if err != nil {
		return wrapNoMarkers(err)
	}
	defer rows.Close()
	for rows.Next() {
		var text string
		var decision []byte
		if err := rows.Scan(&text, &decision); err != nil {
			return err
		}
		id, err := txn.ParseID(text)
		if err != nil {
			return fmt.Errorf("%w: marker %q: %w", xabranch.ErrProtocol, text, err)
		}
		add(id, decodeDecision(decision))
	}
	return rows.Err()
}

// decodeDecision returns nil only for an abort marker. Invalid text gives an empty decision, which
// txn.ParseDecision rejects.
func decodeDecision(text []byte) []byte {
	if text == nil {
		return nil
	}
	decision, err := hex.AppendDecode([]byte{}, text)
	if err != nil {
		return []byte{}
	}
	return decision
}

// wrapNoMarkers adds participant.ErrNoMarkers to the error of a statement on gavel.marker.
func wrapNoMarkers(err error) error {
	if n := xabranch.Number(err); n == numNoTable || n == numTableDenied {
		return fmt.Errorf("%w: %w", participant.ErrNoMarkers, err)
	}
	return err
}

func joinIDs(ids []txn.ID, separator string) string {
	literals := make([]string, len(ids))
	for i, id := range ids {
		literals[i] = "'" + id.String() + "'"
	}
	return strings.Join(literals, separator)
}

// listMarkers returns the next commit markers of a log in this database, sorted by ID.
func (r *Resource) listMarkers(ctx context.Context, s *session, log txn.LogID) ([]txn.ID, error) {
	var ids []txn.ID
	err := queryMarkers(ctx, s, fmt.Sprintf("txid BETWEEN '%s' AND '%s' AND db = %d AND "+
		"decision IS NOT NULL ORDER BY txid LIMIT %d", txn.NewID(log, r.markers.Start(log)),
		txn.NewID(log, txn.MaxSeq), s.databaseID, participant.MaxMarkers),
		func(id txn.ID, _ []byte) { ids = append(ids, id) })
	r.markers.Advance(ids)
	return ids, err
}

// FindMarkers implements participant.MarkerFinder. InnoDB makes a transaction visible before it
// releases the transaction's locks, so a plain read is enough.
func (r *Resource) FindMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) ([]txn.ID, error) {
	if err := r.shared.Admit(f, 0); err != nil {
		return nil, err
	}
	var markers markerSet
	err := r.shared.Use(ctx, func(s *session) error {
		// Verify the server first, because the wrong server would simply have no markers.
		_, err := r.connector.identifyServer(ctx, s)
		if err == nil {
			markers, err = readMarkers(ctx, s, readCommitted, ids)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("mysql: find markers of %s: %w", r.config.Name, err)
	}
	return slices.DeleteFunc(slices.Clone(ids),
		func(id txn.ID) bool { return markers[id] == nil }), nil
}

// RemoveMarkers deletes commit markers. It keeps abort markers and the markers of other logs.
// Behind a backup's lock it deletes nothing and succeeds, because a later listing shows the markers
// again.
func (r *Resource) RemoveMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) error {
	if len(ids) > participant.MaxMarkers {
		return fmt.Errorf("mysql: more than %d markers in one call", participant.MaxMarkers)
	}
	if err := r.shared.Admit(f, 0); err != nil {
		return err
	}
	err := r.shared.Act(ctx, f, func(s *session) error {
		if _, err := r.connector.identifyServer(ctx, s); err != nil {
			return err
		}
		return s.withShortLockWait(ctx, func() error {
			return deleteMarkers(ctx, s, sqlresource.OfLog(ids, f.Log))
		})
	})
	if err != nil && xabranch.Number(err) != numLockTimeout {
		return fmt.Errorf("mysql: remove markers of %s: %w", r.config.Name, wrapNoMarkers(err))
	}
	return nil
}

// deleteMarkers forces the primary key, because a table scan would wait for uncommitted markers.
func deleteMarkers(ctx context.Context, s *session, ids []txn.ID) error {
	for some := range slices.Chunk(ids, listChunk) {
		_, err := s.ExecContext(ctx, "DELETE gavel.marker FROM gavel.marker FORCE INDEX (PRIMARY) "+
			"WHERE txid IN ("+joinIDs(some, ", ")+") AND decision IS NOT NULL")
		if err != nil {
			return err
		}
	}
	return nil
}
