package pgbranch

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// A branch writes messages for brokers into the table gavel.message. A relay sends them when they
// are committed.
const (
	// PutMessage inserts a message. Its parameters are topic, key, payload, and headers as JSON. An
	// empty key is stored as NULL.
	PutMessage = `INSERT INTO gavel.message (topic, key, payload, headers)
		VALUES ($1, NULLIF($2, ''), $3, $4::text::jsonb)`
	// PutReceived records that a consumer has processed a message. It affects no row for a
	// duplicate. Its parameters are the consumer's name and the message id.
	PutReceived = `INSERT INTO gavel.received (consumer, message) VALUES ($1, $2)
		ON CONFLICT DO NOTHING`
	// MessageChannel is notified when there may be messages to send.
	MessageChannel = "gavel_message"

	// MaxTopic, MaxKey, MaxBody and MaxHeaders limit the parts of a message, in bytes. Together
	// they stay below 1 MiB, which brokers accept unless they are set up otherwise.
	MaxTopic   = 249
	MaxKey     = 1024
	MaxBody    = 1_000_000
	MaxHeaders = 16 << 10
	// MaxReceived limits the name of a consumer and the id of a message, in bytes.
	MaxReceived = 200

	// ReceivedFor is how long the id of a processed message is retained. Kafka keeps messages for 7
	// days by default, and a duplicate can arrive during that time.
	ReceivedFor = 8 * 24 * time.Hour

	// MessageLocks is the first key of the advisory locks (class, hash) that order messages. It is
	// negative, so it cannot collide with a branch tag.
	MessageLocks = -0x6d736773
)

// Message is a message to send to a broker after the transaction commits.
type Message struct {
	// Topic is the topic of Kafka, or the subject of NATS: 1 to 249 characters of [A-Za-z0-9._-].
	Topic string
	// Key orders messages within a topic: messages with equal keys arrive in commit order. Defaults
	// to no key, which guarantees no order.
	Key string
	// Payload is the content, of up to 1,000,000 bytes.
	Payload []byte
	// Headers are sent with the message. Names use [A-Za-z0-9_-], and values must not contain
	// control characters. Their JSON encoding must be at most 16 KiB.
	Headers map[string]string
}

var (
	topicPattern  = regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`)
	headerPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,100}$`)
)

// CheckTopic returns an error if topic is not a valid topic name.
func CheckTopic(topic string) error {
	if !topicPattern.MatchString(topic) {
		return fmt.Errorf("a topic must have 1 to %d characters of [A-Za-z0-9._-]", MaxTopic)
	}
	return nil
}

// Validate returns an error for a message that cannot be sent. The size of the headers is checked
// where they are encoded.
func (m Message) Validate() error {
	switch {
	case len(m.Key) > MaxKey:
		return fmt.Errorf("a key must have at most %d bytes (got %d)", MaxKey, len(m.Key))
	case strings.ContainsRune(m.Key, 0):
		return errors.New("a key must not contain a zero byte")
	case len(m.Payload) > MaxBody:
		return fmt.Errorf("a payload must have at most %d bytes (got %d)", MaxBody, len(m.Payload))
	}
	for name, value := range m.Headers {
		if err := checkHeader(name, value); err != nil {
			return err
		}
	}
	return CheckTopic(m.Topic)
}

// checkHeader rejects characters that would terminate a header, and names that are reserved.
func checkHeader(name, value string) error {
	control := func(r rune) bool { return r < ' ' || r == 0x7f }
	lower := strings.ToLower(name)
	switch {
	case !headerPattern.MatchString(name):
		return errors.New("the name of a header must have 1 to 100 characters of [A-Za-z0-9_-]")
	case strings.HasPrefix(lower, "nats-"), strings.HasPrefix(lower, "gavel_"),
		strings.HasPrefix(lower, "_watermill"):
		return fmt.Errorf("header %s is reserved", name)
	case strings.ContainsFunc(value, control):
		return fmt.Errorf("header %s must not contain control characters", name)
	}
	return nil
}

// messageSchema returns the statements for gavel.message and gavel.received.
//
// For each key, id order equals commit order. The trigger locks the key before it assigns the id,
// and the lock is held through PREPARE until the commit. PostgreSQL makes a commit visible before
// it releases the locks. So a session that sees a message also sees all earlier messages with that
// key. Transactions with different keys block each other only if the hashes collide.
//
// A default or an identity column would assign the id before the trigger runs. A cached sequence
// would assign ids out of order. Applications may not write the id column.
func messageSchema() []string {
	return []string{
		"CREATE SEQUENCE IF NOT EXISTS gavel.message_id CACHE 1",
		"CREATE TABLE IF NOT EXISTS gavel.message (\n" +
			"  id bigint PRIMARY KEY,\n" +
			"  lane bigint NOT NULL,\n" +
			"  message uuid NOT NULL DEFAULT gen_random_uuid(),\n" +
			"  written timestamptz NOT NULL DEFAULT now(),\n" +
			"  topic text COLLATE \"C\" NOT NULL CHECK (topic ~ '" + topicPattern.String() +
			"'),\n" +
			"  key text COLLATE \"C\" CHECK (octet_length(key) BETWEEN 1 AND 1024),\n" +
			"  payload bytea NOT NULL DEFAULT '' CHECK (octet_length(payload) <= 1000000),\n" +
			"  headers jsonb NOT NULL DEFAULT '{}' CHECK (jsonb_typeof(headers) = 'object'\n" +
			"    AND NOT jsonb_path_exists(headers, '$.* ? (@.type() != \"string\")')\n" +
			"    AND octet_length(headers::text) <= 32768),\n" +
			"  attempts int NOT NULL DEFAULT 0,\n" +
			"  refusals int NOT NULL DEFAULT 0,\n" +
			"  error text,\n" +
			"  next timestamptz,\n" +
			"  dead timestamptz)\n" +
			"  WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000,\n" +
			"    autovacuum_vacuum_cost_delay = 0)",
		"ALTER SEQUENCE gavel.message_id OWNED BY gavel.message.id",
		"CREATE INDEX IF NOT EXISTS message_waiting ON gavel.message (topic, id)\n" +
			"  WHERE dead IS NULL",
		"CREATE INDEX IF NOT EXISTS message_failed ON gavel.message (id) WHERE attempts > 0",
		"CREATE OR REPLACE FUNCTION gavel.place_message() RETURNS trigger\n" +
			"  LANGUAGE plpgsql AS $$\n" +
			"BEGIN\n" +
			"  NEW.lane := pg_catalog.hashtextextended(NEW.key,\n" +
			"    pg_catalog.hashtextextended(NEW.topic, 0));\n" +
			"  IF NEW.lane IS NOT NULL THEN\n" +
			"    PERFORM pg_catalog.pg_advisory_xact_lock(" + fmt.Sprint(MessageLocks) +
			", (NEW.lane >> 32)::int);\n" +
			"  END IF;\n" +
			"  NEW.id := pg_catalog.nextval('gavel.message_id');\n" +
			"  NEW.lane := coalesce(NEW.lane, NEW.id);\n" +
			"  RETURN NEW;\n" +
			"END $$",
		"CREATE OR REPLACE TRIGGER place BEFORE INSERT ON gavel.message\n" +
			"  FOR EACH ROW EXECUTE FUNCTION gavel.place_message()",
		"COMMENT ON TABLE gavel.message IS\n" +
			"  'Messages of committed transactions that are yet to be sent to brokers.'",
		"CREATE TABLE IF NOT EXISTS gavel.received (\n" +
			"  consumer text COLLATE \"C\" CHECK (octet_length(consumer) BETWEEN 1 AND 200),\n" +
			"  message text COLLATE \"C\" CHECK (octet_length(message) BETWEEN 1 AND 200),\n" +
			"  at timestamptz NOT NULL DEFAULT now(),\n" +
			"  PRIMARY KEY (consumer, message))",
		"CREATE INDEX IF NOT EXISTS received_at ON gavel.received (at)",
		"COMMENT ON TABLE gavel.received IS\n" +
			"  'Messages that consumers have processed in the last days.'",
	}
}

// finisherMessageGrants returns the grants needed to send messages and to prune received ids.
func finisherMessageGrants(finisher string) []string {
	return []string{"GRANT SELECT, UPDATE, DELETE ON gavel.message TO " + finisher,
		"GRANT SELECT, DELETE ON gavel.received TO " + finisher}
}

func appMessageGrants(role string) []string {
	return []string{"GRANT INSERT (topic, key, payload, headers) ON gavel.message TO " + role,
		"GRANT USAGE ON SEQUENCE gavel.message_id TO " + role,
		"GRANT INSERT ON gavel.received TO " + role}
}

// wakeRelaySQL notifies the relay if there are messages. Most transactions are prepared, and so
// cannot use NOTIFY themselves. The query requests an XID because NOTIFY assigns it only at commit,
// too late for [HousekeepingSQL]. A large table is not searched: while an old snapshot exists, the
// search would scan all messages sent since that snapshot.
const wakeRelaySQL = `SELECT pg_catalog.pg_notify('` + MessageChannel + `', ''),
		pg_catalog.pg_current_xact_id()
	WHERE pg_catalog.pg_relation_size('gavel.message') > 1e6
		OR (SELECT true FROM gavel.message WHERE dead IS NULL ORDER BY topic, id LIMIT 1)`

// backlogSQL returns the age of the oldest message in seconds, and whether dead messages exist.
const backlogSQL = `SELECT coalesce((SELECT extract(epoch FROM clock_timestamp() - written)::bigint
		FROM gavel.message WHERE dead IS NULL ORDER BY id LIMIT 1), 0)::text,
	EXISTS (SELECT FROM gavel.message WHERE attempts > 0 AND dead IS NOT NULL)::text`

// forgetBatchSize is how many ids of received messages are removed in one transaction.
const forgetBatchSize = 10_000

var forgetSQL = fmt.Sprintf(`WITH old AS MATERIALIZED (
		SELECT ctid FROM gavel.received WHERE at < now() - interval '%d seconds' LIMIT %d
	), gone AS (
		DELETE FROM gavel.received WHERE ctid = ANY (ARRAY (SELECT ctid FROM old)) RETURNING 1
	)
	SELECT (count(*) = %[2]d)::text FROM gone`, int(ReceivedFor.Seconds()), forgetBatchSize)

// Forget deletes one batch of received message ids that are older than [ReceivedFor], and reports
// whether more may remain. The connection must be idle.
func Forget(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	replies, err := sendHousekeeping(ctx, conn, forgetSQL)
	if err != nil {
		return false, err
	}
	row, err := replies[0].singleRow(1)
	if err != nil {
		return false, fmt.Errorf("pgbranch: %w", err)
	}
	return row[0] == "true", nil
}
