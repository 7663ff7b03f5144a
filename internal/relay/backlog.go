package relay

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Limits bound the rows that [ReadBacklog] reads, so it costs the same with any backlog.
type Limits struct {
	// Topics bounds the topics with waiting messages, and those with failed ones.
	Topics int
	// Waiting bounds the waiting messages that are counted. The topics have equal shares.
	Waiting int
	// Failed bounds the failed messages that are counted, oldest first.
	Failed int
	// Listed bounds the dead messages that are listed, and the failing ones.
	Listed int
}

// Backlog is what waits in a database, as far as the limits allow to see it.
type Backlog struct {
	Topics []TopicBacklog
	// Dead and Failing are the oldest of each topic.
	Dead, Failing []Failure
	// HasMoreTopics and HasMoreFailures report which limits were reached. With the second, the
	// numbers of failing and dead messages are lower bounds.
	HasMoreTopics, HasMoreFailures bool
	// HasRelay reports whether any process holds the lease of the database.
	HasRelay bool
}

// TopicBacklog counts the messages of a topic.
type TopicBacklog struct {
	Name string
	// Between Waiting and MaxWaiting messages wait. The two are equal if all were counted.
	Waiting, MaxWaiting int
	// Age is for how long the first one has waited, by the clock of the database.
	Age time.Duration
	// Failing counts the waiting messages that were tried before.
	Failing, Dead int
}

// Failure is a message that was tried and not sent. It has neither payload nor headers, which may
// be secret.
type Failure struct {
	ID int64
	// UUID is the id that the broker is sent.
	UUID, Topic, Key, Error string
	Attempts, PayloadBytes  int
	// Age is the time since it was written, and NextIn the time until its next attempt.
	Age, NextIn time.Duration
	IsDead      bool
}

// ReadBacklog returns what waits in a database, or [ErrNoOutbox].
func ReadBacklog(ctx context.Context, db Database, limits Limits) (b Backlog, err error) {
	err = withOutbox(ctx, db, func(conn *pgx.Conn) error {
		topics := map[string]TopicBacklog{}
		if err := b.countWaiting(ctx, conn, limits, topics); err != nil {
			return err
		}
		if err := b.readFailures(ctx, conn, limits, topics); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(topics)) {
			b.Topics = append(b.Topics, topics[name])
		}
		return conn.QueryRow(ctx, hasRelaySQL, pgbranch.MessageLocks-1).Scan(&b.HasRelay)
	})
	return b, err
}

const hasRelaySQL = `SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND granted
	AND classid = $1::int::oid AND objid = 0 AND objsubid = 2
	AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))`

// withOutbox calls f on a session with the planner's settings of [table]. The server ends its
// statements and transactions when the time of ctx is over, also if this process is cut off.
func withOutbox(ctx context.Context, db Database, f func(*pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := connect(ctx, db, commandName)
	if err != nil {
		return err
	}
	defer disconnect(conn)
	deadline, _ := ctx.Deadline()
	_, err = conn.Exec(ctx, fmt.Sprintf(`%s; SET statement_timeout = %d;
		SET idle_in_transaction_session_timeout = %[2]d`, plannerSQL,
		(max(time.Until(deadline), 0)+time.Second).Milliseconds()))
	if err == nil {
		err = requireOutbox(ctx, conn)
	}
	if err != nil {
		return err
	}
	return f(conn)
}

// waitingSQL finds each topic by one step of the index message_waiting, and counts up to its share.
// The distance of its first and last id bounds the rest.
const waitingSQL = `WITH RECURSIVE found AS (
		(SELECT topic, id, written FROM gavel.message WHERE dead IS NULL ORDER BY topic, id LIMIT 1)
		UNION ALL
		SELECT next.* FROM found f CROSS JOIN LATERAL (
			SELECT topic, id, written FROM gavel.message WHERE dead IS NULL AND topic > f.topic
			ORDER BY topic, id LIMIT 1) AS next
	), topics AS MATERIALIZED (SELECT * FROM found LIMIT $1
	), share AS MATERIALIZED (SELECT $2 / greatest(count(*), 1) AS size FROM topics)
	SELECT t.topic, greatest(clock_timestamp() - t.written, '0'), share.size,
		(SELECT count(*) FROM (SELECT FROM gavel.message
			WHERE topic BETWEEN t.topic AND t.topic AND dead IS NULL
			ORDER BY topic, id LIMIT share.size + 1) AS counted),
		(SELECT id - t.id + 1 FROM gavel.message
			WHERE topic BETWEEN t.topic AND t.topic AND dead IS NULL
			ORDER BY topic DESC, id DESC LIMIT 1)
	FROM topics t, share`

func (b *Backlog) countWaiting(
	ctx context.Context, conn *pgx.Conn, limits Limits, topics map[string]TopicBacklog,
) error {
	rows, err := conn.Query(ctx, waitingSQL, limits.Topics+1, limits.Waiting)
	if err != nil {
		return err
	}
	var t TopicBacklog
	var share, counted, span int
	_, err = pgx.ForEachRow(rows, []any{&t.Name, &t.Age, &share, &counted, &span}, func() error {
		if len(topics) == limits.Topics {
			b.HasMoreTopics = true
			return nil
		}
		t.Waiting, t.MaxWaiting = counted, counted
		if counted > share {
			t.Waiting, t.MaxWaiting = share, span
		}
		topics[t.Name] = t
		return nil
	})
	return err
}

// failedSQL reads the start of the index message_failed. Groups of dead messages come first, so
// failing ones do not push them over the limit.
const failedSQL = `SELECT topic, is_dead, count(*), (array_agg(id ORDER BY id))[1:$2],
		sum(count(*)) OVER () >= $1::bigint OR count(*) OVER () > $3::bigint
	FROM (SELECT topic, id, dead IS NOT NULL AS is_dead FROM gavel.message
		WHERE attempts > 0 ORDER BY id LIMIT $1::bigint) AS failed
	GROUP BY topic, is_dead ORDER BY is_dead DESC, topic LIMIT $3::bigint`

func (b *Backlog) readFailures(
	ctx context.Context, conn *pgx.Conn, limits Limits, topics map[string]TopicBacklog,
) error {
	rows, err := conn.Query(ctx, failedSQL, limits.Failed, limits.Listed, 2*limits.Topics)
	if err != nil {
		return err
	}
	var (
		name          string
		isDead        bool
		count         int
		ids           []int64
		dead, failing [][]int64
	)
	fields := []any{&name, &isDead, &count, &ids, &b.HasMoreFailures}
	if _, err = pgx.ForEachRow(rows, fields, func() error {
		t, isListed := topics[name]
		if t.Name = name; isDead {
			t.Dead, dead = count, append(dead, slices.Clone(ids))
		} else {
			t.Failing, failing = count, append(failing, slices.Clone(ids))
		}
		if isListed || isDead {
			topics[name] = t
		}
		return nil
	}); err != nil {
		return err
	}
	listed, err := fetchFailures(ctx, conn,
		slices.Concat(takeInTurns(dead, limits.Listed), takeInTurns(failing, limits.Listed)))
	for _, f := range listed {
		if f.IsDead {
			b.Dead = append(b.Dead, f)
		} else {
			b.Failing = append(b.Failing, f)
		}
	}
	return err
}

// takeInTurns returns up to limit ids: the first of each topic, then the second of each, and so on.
// So a topic with many failures does not hide one with few.
func takeInTurns(topics [][]int64, limit int) (taken []int64) {
	for turn := range limit {
		for _, ids := range topics {
			if turn < len(ids) && len(taken) < limit {
				taken = append(taken, ids[turn])
			}
		}
	}
	return taken
}

// fetchFailures returns those of the messages that have failed, by id.
func fetchFailures(ctx context.Context, conn *pgx.Conn, ids []int64) ([]Failure, error) {
	rows, err := conn.Query(ctx, `SELECT id, message::text, topic, coalesce(key, ''),
			coalesce(error, ''), attempts, octet_length(payload),
			greatest(clock_timestamp() - written, '0'),
			greatest(CASE WHEN isfinite(next) THEN next END - clock_timestamp(), '0'),
			dead IS NOT NULL
		FROM unnest($1::bigint[]) AS wanted (wanted_id) CROSS JOIN LATERAL (
			SELECT * FROM gavel.message WHERE id = wanted_id OFFSET 0) AS m
		WHERE attempts > 0`, ids)
	if err != nil {
		return nil, err
	}
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Failure])
	slices.SortFunc(all, func(a, b Failure) int { return cmp.Compare(a.ID, b.ID) })
	return all, err
}
