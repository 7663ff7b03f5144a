package pgbranch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
)

// A transaction that has sent a NOTIFY cannot be prepared. Instead, a branch writes its
// notifications into the table gavel.outbox, and the adapter sends them when they are committed.
const (
	// PutNotification writes a notification. Its parameters are the channel and the payload, both
	// text.
	PutNotification = `INSERT INTO gavel.outbox (topic, payload)
		VALUES ($1, pg_catalog.convert_to($2, pg_catalog.getdatabaseencoding()))`
	// WakeOutbox makes the adapter poll the table as soon as the transaction commits. A transaction
	// that will be prepared must not run it.
	WakeOutbox = "NOTIFY " + outboxChannel

	// MaxChannel and MaxPayload are PostgreSQL's limits for a channel and a payload, in bytes.
	MaxChannel = 63
	MaxPayload = 7999

	outboxChannel = branchsql.OutboxChannel
	// deliverBatchSize is how many notifications are sent in one transaction.
	deliverBatchSize = 1000
)

// OutboxSchema returns idempotent statements that set up a database for notifications and messages.
// finisher is the adapter's role, which sends and deletes rows. The application roles may only
// insert rows. The role that runs the statements must be allowed to create schemas, and must own
// the existing objects.
//
// The constraints match the limits of pg_notify, because a rejected row would block all other rows.
// Libraries that call pg_notify use gavel.pg_notify if gavel precedes pg_catalog in search_path.
func OutboxSchema(finisher string, applications ...string) []string {
	finisher = QuoteIdentifier(finisher)
	statements := slices.Concat([]string{
		"CREATE SCHEMA IF NOT EXISTS gavel",
		"CREATE TABLE IF NOT EXISTS gavel.outbox (\n" +
			"  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,\n" +
			"  written timestamptz NOT NULL DEFAULT now(),\n" +
			"  topic text NOT NULL CHECK (octet_length(topic) BETWEEN 1 AND 63),\n" +
			"  payload bytea NOT NULL DEFAULT ''\n" +
			"    CHECK (octet_length(convert_from(payload, getdatabaseencoding())) < 8000))\n" +
			"  WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000,\n" +
			"    autovacuum_vacuum_cost_delay = 0)",
		"CREATE OR REPLACE FUNCTION gavel.pg_notify(channel text, payload text) RETURNS void\n" +
			"  LANGUAGE sql SET search_path = pg_catalog AS $$\n" +
			"  INSERT INTO gavel.outbox (topic, payload) VALUES\n" +
			"    (channel, convert_to(coalesce(payload, ''), getdatabaseencoding())) $$",
		"COMMENT ON TABLE gavel.outbox IS\n" +
			"  'Notifications of committed transactions that are yet to be sent.'",
		"GRANT USAGE ON SCHEMA gavel TO " + finisher,
		"GRANT SELECT, UPDATE, DELETE ON gavel.outbox TO " + finisher,
	}, messageSchema(), finisherMessageGrants(finisher))
	for _, role := range applications {
		role = QuoteIdentifier(role)
		statements = append(statements, "GRANT USAGE ON SCHEMA gavel TO "+role,
			"GRANT INSERT ON gavel.outbox TO "+role)
		statements = append(statements, appMessageGrants(role)...)
	}
	return statements
}

// Outbox is the state of the notification and message tables, as seen by the session's role.
type Outbox struct {
	// There is set if any of the tables exists. Usable is set if the role can use all of them.
	There, Usable bool
}

// outboxSetupSQL reads the system catalogs, for the same reason as markerSetupSQL.
const outboxSetupSQL = `SELECT (count(*) = 3 AND bool_and(has_schema_privilege(n.oid, 'USAGE')
		AND has_table_privilege(c.oid, 'SELECT') AND has_table_privilege(c.oid, 'DELETE')
		AND (c.relname = 'received' OR has_table_privilege(c.oid, 'UPDATE'))))::text
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE n.nspname = 'gavel' AND c.relname IN ('outbox', 'message', 'received')
	HAVING count(*) > 0`

// LookOutbox checks the database's outbox tables. The connection must be idle.
func LookOutbox(ctx context.Context, conn *pgconn.PgConn) (Outbox, error) {
	replies, err := sendQueries(ctx, conn, outboxSetupSQL)
	if err != nil {
		return Outbox{}, err
	}
	if e := replies[0].err; e != nil {
		return Outbox{}, fmt.Errorf("pgbranch: look for the outbox: %w", e)
	}
	if len(replies[0].results[0].rows) == 0 {
		return Outbox{}, nil
	}
	return Outbox{There: true, Usable: replies[0].results[0].rows[0][0] == "true"}, nil
}

// Undelivered describes the backlog of an outbox.
type Undelivered struct {
	// Notification and Message are the ages of the oldest entry of each kind, in whole seconds.
	Notification, Message time.Duration
	// Dead reports whether any message is no longer retried because a broker rejected it.
	Dead bool
}

// LookUndelivered returns the backlog. The connection must be idle, and its role needs access to
// the outbox.
func LookUndelivered(ctx context.Context, conn *pgconn.PgConn) (Undelivered, error) {
	replies, err := sendQueries(ctx, conn, `SELECT coalesce(extract(epoch FROM
		clock_timestamp() - min(written)), 0)::bigint::text FROM gavel.outbox`, backlogSQL)
	if err != nil {
		return Undelivered{}, err
	}
	notifications, err := replies[0].singleRow(1)
	messages, err2 := replies[1].singleRow(2)
	if err = errors.Join(err, err2); err != nil {
		return Undelivered{}, fmt.Errorf("pgbranch: look into the outbox: %w", err)
	}
	first, err := strconv.Atoi(notifications[0])
	second, err2 := strconv.Atoi(messages[0])
	return Undelivered{Notification: time.Duration(first) * time.Second,
			Message: time.Duration(second) * time.Second, Dead: messages[1] == "true"},
		errors.Join(err, err2)
}

// deliverSQL deletes and sends notifications in one transaction, so each is sent once. It skips
// rows that another process has locked. PostgreSQL merges identical notifications within a batch.
var deliverSQL = fmt.Sprintf(`WITH due AS MATERIALIZED (
		SELECT id FROM gavel.outbox ORDER BY id LIMIT %d FOR UPDATE SKIP LOCKED
	), gone AS (
		DELETE FROM gavel.outbox o USING due WHERE o.id = due.id RETURNING o.id, o.topic, o.payload
	)
	SELECT count(pg_catalog.pg_notify(topic,
		pg_catalog.convert_from(payload, pg_catalog.getdatabaseencoding())))::text
	FROM (SELECT topic, payload FROM gone ORDER BY id) AS sent`, deliverBatchSize)

// Deliver sends all notifications of committed transactions, and wakes the relay if there are
// messages. The connection must be idle.
func Deliver(ctx context.Context, conn *pgconn.PgConn) error {
	for {
		replies, err := sendHousekeeping(ctx, conn, deliverSQL, wakeRelaySQL)
		if err != nil {
			return err
		}
		row, err := replies[0].singleRow(1)
		if err = errors.Join(err, replies[1].asError()); err != nil {
			return fmt.Errorf("pgbranch: send notifications: %w", err)
		}
		if row[0] != strconv.Itoa(deliverBatchSize) &&
			!replies[0].notified && !replies[1].notified {
			return nil
		}
	}
}

// ListenOutbox lets pgconn.WaitForNotification return when an application has run [WakeOutbox].
func ListenOutbox(ctx context.Context, conn *pgconn.PgConn) error {
	replies, err := sendQueries(ctx, conn, "LISTEN "+outboxChannel)
	if err == nil && replies[0].err != nil {
		err = fmt.Errorf("pgbranch: listen: %w", replies[0].err)
	}
	return err
}
