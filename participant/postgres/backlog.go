package postgres

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/participant"
)

// canReadMessagesSQL returns no row if gavel.message does not exist. It reads the system catalogs,
// so it causes no error in the server log.
const canReadMessagesSQL = `SELECT (has_schema_privilege(n.oid, 'USAGE')
		AND has_table_privilege(c.oid, 'SELECT'))::text
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE n.nspname = 'gavel' AND c.relname = 'message'`

// topicBacklogSQL has a bounded cost for any backlog: it skip-scans the index message_waiting by
// topic, and finds dead messages through message_failed. The table's statistics are usually wrong,
// so the settings disable other plans. statement_timeout expires before the caller's deadline,
// which would close the connections that finish branches. It also limits lock waits.
const topicBacklogSQL = `SET LOCAL statement_timeout = 1000; SET LOCAL lock_timeout = 0;
	SET LOCAL jit = off;
	SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off;
	WITH RECURSIVE heads AS (
		(SELECT topic, written FROM gavel.message WHERE dead IS NULL ORDER BY topic, id LIMIT 1)
		UNION ALL
		SELECT next.* FROM heads h CROSS JOIN LATERAL (
			SELECT topic, written FROM gavel.message WHERE dead IS NULL AND topic > h.topic
			ORDER BY topic, id LIMIT 1) AS next),
	dead AS (SELECT topic, count(*) AS n, min(dead) AS since FROM (
			SELECT topic, dead FROM gavel.message WHERE attempts > 0 AND dead IS NOT NULL
			ORDER BY id LIMIT %[2]d) AS failed GROUP BY topic),
	topics AS (SELECT * FROM (SELECT * FROM heads LIMIT 10000) h FULL JOIN dead USING (topic)
		ORDER BY n IS NULL, written LIMIT %[1]d)
	SELECT topic,
		(SELECT count(*) FROM (SELECT FROM gavel.message m
			WHERE m.dead IS NULL AND m.topic BETWEEN t.topic AND t.topic ORDER BY m.topic, m.id
			LIMIT %[2]d / (SELECT greatest(count(*), 1) FROM topics)) w),
		coalesce(n, 0),
		greatest(extract(epoch FROM clock_timestamp() - written) * 1000, 0)::bigint,
		greatest(extract(epoch FROM clock_timestamp() - since) * 1000, 0)::bigint
	FROM topics t ORDER BY topic`

// Backlog implements participant.OutboxInspector.
func (r *Resource) Backlog(ctx context.Context) ([]participant.TopicBacklog, error) {
	var rows [][]string
	var fix string
	err := r.shared.Poll(ctx, func(s *session) (err error) {
		table, err := queryRows(ctx, s.PgConn, canReadMessagesSQL)
		if err != nil || len(table) == 0 {
			return err
		}
		if table[0][0] != "true" {
			fix = r.formatSetUpFix(s.PgConn, "outbox")
		} else {
			rows, err = queryRows(ctx, s.PgConn, fmt.Sprintf(topicBacklogSQL,
				participant.MaxBacklogTopics, participant.MaxBacklogCount))
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the outbox: %w", err)
	}
	if fix != "" {
		return nil, fmt.Errorf("the resource's role may not read gavel.message (fix: %s)", fix)
	}
	return parseBacklog(rows)
}

func parseBacklog(rows [][]string) (all []participant.TopicBacklog, err error) {
	for _, row := range rows {
		var n [4]int64
		for i := range n {
			if n[i], err = strconv.ParseInt(row[i+1], 10, 64); err != nil {
				return nil, fmt.Errorf("read the outbox: %w", err)
			}
		}
		all = append(all, participant.TopicBacklog{Topic: row[0], Waiting: int(n[0]),
			Dead: int(n[1]), Oldest: time.Duration(n[2]) * time.Millisecond,
			DeadFor: time.Duration(n[3]) * time.Millisecond})
	}
	return all, nil
}
