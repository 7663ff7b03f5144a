package xabranch

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// MaxPruned bounds the rows that one Prune removes.
const MaxPruned = 500

// Prune removes the rows of a log's committed branches in the current database whose sequence is
// below low. The log must no longer need these rows. Prune removes at most [MaxPruned] rows, the
// oldest first, and returns the count. The same transaction records low in gavel.horizon, so a
// missing row below low is not mistaken for a rollback.
//
// Prune neither removes nor waits for the rows of prepared branches.
func Prune(
	ctx context.Context, conn *sql.Conn, log txn.LogID, low txn.Seq,
) (removed int, err error) {
	tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return 0, fmt.Errorf("xabranch: remove rows: %w", err)
	}
	if removed, err = pruneInTx(ctx, tx, log, low); err == nil {
		err = tx.Commit()
	}
	// Rollback is a no-op after Commit.
	_ = tx.Rollback()
	if err != nil {
		return 0, fmt.Errorf("xabranch: remove rows: %w", setupError(err))
	}
	return removed, nil
}

func pruneInTx(ctx context.Context, tx *sql.Tx, log txn.LogID, low txn.Seq) (int, error) {
	var database string
	err := tx.QueryRowContext(ctx, "SELECT "+branchsql.Database).Scan(&database)
	if err != nil {
		return 0, err
	}
	numbers, err := committedBelow(ctx, tx, log, low, database)
	if err != nil || len(numbers) == 0 {
		return 0, err
	}
	_, err = tx.ExecContext(ctx, fmt.Sprintf(`INSERT INTO gavel.horizon (log, db, low)
		VALUES (%d, %d, %d) ON DUPLICATE KEY UPDATE low = GREATEST(low, VALUES(low))`,
		log, databaseID(database), low))
	if err != nil {
		return 0, err
	}
	// For an IN list the optimizer prefers a table scan, which would block on the rows of prepared
	// branches. The forced join order makes it use primary key lookups.
	_, err = tx.ExecContext(ctx, "DELETE b FROM (SELECT "+
		strings.Join(numbers, " AS number UNION ALL SELECT ")+" AS number) AS found STRAIGHT_JOIN "+
		"gavel.branch AS b FORCE INDEX (PRIMARY) ON b.number = found.number")
	return len(numbers), err
}

// committedBelow returns the primary keys of the rows to prune, as text. The range query works
// because a log's branch names sort by sequence.
func committedBelow(
	ctx context.Context, tx *sql.Tx, log txn.LogID, low txn.Seq, database string,
) ([]string, error) {
	bound := txn.Name{Log: log, Seq: low, Branch: 1}.String()[:gtridLen]
	rows, err := tx.QueryContext(ctx, fmt.Sprintf(`SELECT number FROM gavel.branch
		WHERE name > '%s' AND name < '%s' AND db = ? ORDER BY name LIMIT %d`,
		bound[:gtridLen-seqLen], bound, MaxPruned), database)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var numbers []string
	for rows.Next() {
		var number string
		if err := rows.Scan(&number); err != nil {
			return nil, err
		}
		numbers = append(numbers, number)
	}
	return numbers, rows.Err()
}

// loadHorizons returns, for each log, the sequence below which the database's rows may have been
// pruned. Older installations lack gavel.horizon. The result is then empty, because [Prune] removes
// nothing without that table.
func loadHorizons(
	ctx context.Context, conn *sql.Conn, place Place,
) (map[txn.LogID]txn.Seq, error) {
	rows, err := conn.QueryContext(ctx, fmt.Sprintf("SELECT log, low FROM gavel.horizon "+
		"WHERE db = %d", place.Identity.Database))
	if Number(err) == numNoTable {
		return nil, nil
	}
	if err != nil {
		return nil, setupError(err)
	}
	defer rows.Close()
	low := map[txn.LogID]txn.Seq{}
	for rows.Next() {
		var log, seq uint64
		if err := rows.Scan(&log, &seq); err != nil {
			return nil, err
		}
		low[txn.LogID(log)] = txn.Seq(seq)
	}
	return low, rows.Err()
}
