package relay

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/broker"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

const (
	// lanesOfTopic is how many lanes of a topic are being sent or pause, and how many messages of a
	// topic are read at one time.
	lanesOfTopic = 64
	// maxLanes limits the lanes of all topics.
	maxLanes = 4096
	// maxBytes is how much is in memory at one time, apart from one more message.
	maxBytes = 32 << 20
	// rowBytes is what a message takes without its payload and headers.
	rowBytes = 1024
	// maxError limits the text of an error in the table, in bytes.
	maxError = 500
)

// row is a message in the table.
type row struct {
	broker.Message
	id, lane int64
	attempts int
	refusals int
	// wait is how long it is to wait until the next attempt.
	wait time.Duration
}

func (r row) bytes() int {
	n := rowBytes + len(r.Payload)
	for name, value := range r.Headers {
		n += len(name) + len(value)
	}
	return n
}

// result is what came of an attempt to send a message. A nil error: the broker has stored it.
type result struct {
	row
	err     error
	refused bool
}

// table is gavel.message as the relay sees it, over one connection.
type table struct{ conn *pgx.Conn }

// lock makes this session the relay of its database, if there is none.
func (t *table) lock(ctx context.Context) (mine bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	err = t.conn.QueryRow(ctx, "SELECT pg_try_advisory_lock($1, 0)", pgbranch.MessageLocks-1).
		Scan(&mine)
	if err == nil && mine {
		_, err = t.conn.Exec(ctx, "LISTEN "+pgbranch.MessageChannel)
	}
	return mine, err
}

// query says which messages may be read.
type query struct {
	// lanes are being sent or pause.
	lanes []int64
	// topics have a broker. With all, every other one has a broker too. Those in not are left out.
	topics, not []string
	all         bool
	// bytes is how much may be read.
	bytes int
}

// fetchSQL finds the topics by one step of the index for each, and reads the first messages of each
// topic. So a topic that waits costs the others nothing.
var fetchSQL = fmt.Sprintf(`WITH RECURSIVE topics AS (
		(SELECT topic FROM gavel.message WHERE dead IS NULL ORDER BY topic LIMIT 1)
		UNION ALL
		SELECT (SELECT m.topic FROM gavel.message m WHERE m.dead IS NULL AND m.topic > t.topic
			ORDER BY m.topic LIMIT 1) FROM topics t WHERE t.topic IS NOT NULL
	), first AS (
		SELECT m.*, sum(%d + octet_length(m.payload)
				+ pg_column_size(m.headers)) OVER (ORDER BY m.id) AS upto,
			min(id) OVER () AS one
		FROM topics t CROSS JOIN LATERAL (
			SELECT * FROM gavel.message m
			WHERE m.topic = t.topic AND m.dead IS NULL AND m.lane <> ALL ($1)
			ORDER BY m.id LIMIT %d) AS m
		WHERE (t.topic = ANY ($2) OR $3) AND t.topic <> ALL ($4)
	)
	SELECT id, lane, message::text, topic, coalesce(key, ''), payload, headers, attempts, refusals,
		coalesce(extract(epoch FROM next - clock_timestamp()), 0)::float8
	FROM first WHERE upto <= $5 OR id = one ORDER BY id`, rowBytes, lanesOfTopic)

func (t *table) fetch(ctx context.Context, q query) ([]row, error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	rows, err := t.conn.Query(ctx, fetchSQL, q.lanes, q.topics, q.all, q.not, q.bytes)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(from pgx.CollectableRow) (r row, err error) {
		var seconds float64
		err = from.Scan(&r.id, &r.lane, &r.ID, &r.Topic, &r.Key, &r.Payload, &r.Headers,
			&r.attempts, &r.refusals, &seconds)
		r.wait = time.Duration(seconds * float64(time.Second))
		return r, err
	})
}

// settle removes what was sent, and writes down what was not.
func (t *table) settle(
	ctx context.Context, results []result, pause func(result) time.Duration,
) error {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	var sent []int64
	b := &pgx.Batch{}
	for _, r := range results {
		if r.err == nil {
			sent = append(sent, r.id)
			continue
		}
		text := strings.ReplaceAll(strings.ToValidUTF8(r.err.Error(), "?"), "\x00", "?")
		if len(text) > maxError {
			text = strings.ToValidUTF8(text[:maxError], "")
		}
		b.Queue(`UPDATE gavel.message SET attempts = attempts + 1, refusals = refusals + $2::int,
			error = $3, next = clock_timestamp() + $4 * interval '1 second',
			dead = CASE WHEN $5 THEN clock_timestamp() END WHERE id = $1`, r.id,
			count(r.refused), text, pause(r).Seconds(), r.dead())
	}
	if len(sent) > 0 {
		b.Queue("DELETE FROM gavel.message WHERE id = ANY ($1)", sent)
	}
	b.Queue(pgbranch.HousekeepingSQL())
	return t.conn.SendBatch(ctx, b).Close()
}

func count(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
