package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/relay/broker"
)

const (
	// rowBytes is what a message takes without its payload and headers.
	rowBytes = 1024
	// maxError limits the text of an error in the table, in bytes.
	maxError = 500
	// sequenceSQL is the file of the sequence. TRUNCATE … RESTART IDENTITY gives it a new one.
	sequenceSQL = `pg_relation_filenode('gavel.message_id')`
	// plannerSQL leaves the planner only the plans that read an index in its order.
	plannerSQL = `SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off;
		SET jit = off; SET plan_cache_mode = force_generic_plan`
)

// table is gavel.message as the relay sees it, over one connection. Its statistics are mostly
// wrong, because it is empty at one moment and full at the next. So each query is written for one
// index, and the session's settings rule the other plans out.
type table struct{ conn *pgx.Conn }

// entry is the place of a message.
type entry struct {
	topic    string
	id, lane int64
	isDead   bool
}

// readAbove calls f for the first messages above an id, in their order.
func (t *table) readAbove(
	ctx context.Context, id int64, limit int, f func(entry),
) (sequence uint32, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	b := &pgx.Batch{}
	b.Queue(`SELECT topic, id, lane, dead IS NOT NULL FROM gavel.message
		WHERE id > $1 ORDER BY id LIMIT $2`, id, limit).Query(func(rows pgx.Rows) error {
		var e entry
		_, err := pgx.ForEachRow(rows, []any{&e.topic, &e.id, &e.lane, &e.isDead},
			func() error { f(e); return nil })
		return err
	})
	b.Queue("SELECT " + sequenceSQL).QueryRow(func(r pgx.Row) error { return r.Scan(&sequence) })
	err = t.conn.SendBatch(ctx, b).Close()
	return sequence, err
}

// readTopic calls f for the first waiting messages of a topic, in their order.
func (t *table) readTopic(ctx context.Context, topic string, limit int, f func(entry)) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	// With an equality, the primary key would have the order too.
	rows, err := t.conn.Query(ctx, `SELECT id, lane FROM gavel.message
		WHERE topic BETWEEN $1 AND $1 AND dead IS NULL ORDER BY topic, id LIMIT $2`, topic, limit)
	if err != nil {
		return err
	}
	e := entry{topic: topic}
	_, err = pgx.ForEachRow(rows, []any{&e.id, &e.lane}, func() error { f(e); return nil })
	return err
}

type tableSummary struct {
	topics   []string
	highest  int64
	sequence uint32
}

// summarize finds the topics that have a broker and waiting messages, by one step of the index
// each.
func (t *table) summarize(
	ctx context.Context, to broker.Brokers, limit int,
) (o tableSummary, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	err = t.conn.QueryRow(ctx, `WITH RECURSIVE topics AS (
			(SELECT topic FROM gavel.message WHERE dead IS NULL ORDER BY topic LIMIT 1)
			UNION ALL
			SELECT next.topic FROM topics t CROSS JOIN LATERAL (
				SELECT topic FROM gavel.message WHERE dead IS NULL AND topic > t.topic
				ORDER BY topic LIMIT 1) AS next)
		SELECT ARRAY (SELECT topic FROM topics WHERE topic = ANY ($1) OR $2 LIMIT $3),
			coalesce((SELECT id FROM gavel.message ORDER BY id DESC LIMIT 1), 0), `+sequenceSQL,
		slices.Collect(maps.Keys(to)), to[broker.AllTopics] != nil, limit).
		Scan(&o.topics, &o.highest, &o.sequence)
	return o, err
}

// listWriters returns the names of the transactions that may have written messages and have not
// ended. Prepared ones are among them.
func (t *table) listWriters(ctx context.Context) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	err = t.conn.QueryRow(ctx, `SELECT ARRAY (SELECT virtualtransaction FROM pg_locks
		WHERE locktype = 'relation' AND mode = 'RowExclusiveLock'
			AND relation = 'gavel.message'::regclass
			AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))`).
		Scan(&names)
	return names, err
}

// row is a message in the table.
type row struct {
	broker.Message
	id, lane int64
	attempts int
	refusals int
	// wait is how long it is to wait until the next attempt.
	wait  time.Duration
	bytes int
	// isLoaded: there was room for payload and headers.
	isLoaded bool
}

// fetchSQL has no condition on dead in its WHERE, which would allow the other index.
var fetchSQL = fmt.Sprintf(`SELECT id, lane, message::text, topic, coalesce(key, ''), attempts,
		refusals, coalesce(extract(epoch FROM next - clock_timestamp()), 0)::float8, bytes, fits,
		CASE WHEN fits THEN payload END, CASE WHEN fits THEN headers END
	FROM (SELECT m.*, sum(bytes) OVER (ROWS UNBOUNDED PRECEDING) - bytes < $2 AS fits
		FROM unnest($1::bigint[]) AS wanted (id) CROSS JOIN LATERAL (
			SELECT *, %d + octet_length(payload) + octet_length(headers::text) AS bytes
			FROM gavel.message WHERE id = wanted.id OFFSET 0) AS m
		WHERE dead IS NULL) AS sized`, rowBytes)

// fetch returns those of the messages that wait. It loads the first ones, until it has the bytes.
func (t *table) fetch(ctx context.Context, ids []int64, bytes int) (map[int64]row, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	rows, err := t.conn.Query(ctx, fetchSQL, ids, bytes)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	fetched := make(map[int64]row, len(ids))
	for rows.Next() {
		var r row
		var seconds float64
		if err := rows.Scan(&r.id, &r.lane, &r.ID, &r.Topic, &r.Key, &r.attempts, &r.refusals,
			&seconds, &r.bytes, &r.isLoaded, &r.Payload, &r.Headers); err != nil {
			return nil, err
		}
		r.wait = time.Duration(seconds * float64(time.Second))
		fetched[r.id] = r
	}
	return fetched, rows.Err()
}

// saveResults removes what was sent, and writes down what was not. An id alone may be that of a new
// message, if the ids have started again.
func (t *table) saveResults(
	ctx context.Context, results []result, retryDelay func(result) time.Duration,
) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var ids []int64
	var uuids []string
	b := &pgx.Batch{}
	for _, r := range results {
		if r.err == nil {
			ids, uuids = append(ids, r.id), append(uuids, r.ID)
			continue
		}
		b.Queue(`UPDATE gavel.message SET attempts = attempts + 1, refusals = refusals + $2::int,
			error = $3, next = clock_timestamp() + $4 * interval '1 second',
			dead = CASE WHEN $5 THEN clock_timestamp() END WHERE id = $1 AND message = $6`, r.id,
			boolToInt(r.refused), describeError(r.err), retryDelay(r).Seconds(), r.isDead(), r.ID)
	}
	if len(ids) > 0 {
		// IS TRUE makes the list a hash table, whatever the statistics say.
		b.Queue(`DELETE FROM gavel.message WHERE id = ANY ($1)
			AND (message IN (SELECT unnest($2::uuid[]))) IS TRUE`, ids, uuids)
	}
	b.Queue(pgbranch.HousekeepingSQL())
	return t.conn.SendBatch(ctx, b).Close()
}

// describeError returns printable ASCII, which a database of any encoding can store.
func describeError(err error) string {
	text := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, err.Error())
	return text[:min(len(text), maxError)]
}

func boolToInt(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
