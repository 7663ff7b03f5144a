package pgxtx

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Message is a message for a broker. Its key orders the messages within its topic.
type Message = pgbranch.Message

// Publish sends a message to a broker, once the transaction of ctx has committed. If it rolls back,
// nothing is sent. The message is stored as a row in the same transaction, and the process that has
// --publish for its topic sends it to Kafka, NATS or an HTTP server, retrying indefinitely.
//
// A message arrives at least once, always with the same id; [DB.Once] makes that exactly once.
// Messages with equal topic and key arrive in the order of their commits. To make that true,
// transactions that publish with the same topic and key wait for each other until they have
// committed. So publish late, and always publish several keys in the same order.
//
// Like a statement of [DB.Queue], Publish needs no round trip unless the message is large.
func (db *DB) Publish(ctx context.Context, m Message) error {
	headers, err := encodeMessage(&m)
	if err != nil {
		err = fmt.Errorf("pgxtx: %s: publish: %w", db.resource, err)
	}
	return db.queueOutboxWrite(ctx, err, putMessageSQL, m.Topic, m.Key, m.Payload, headers)
}

// putMessageSQL is pgbranch.PutMessage for any client_encoding. pgx sends UTF-8 and declares no
// encoding, so a LATIN1 database would take each byte for a character, and the relay would send
// other text. The conversions read the same bytes as UTF-8.
const putMessageSQL = `INSERT INTO gavel.message (topic, key, payload, headers) VALUES ($1, NULLIF(
	pg_catalog.convert_from(pg_catalog.convert_to($2, pg_catalog.pg_client_encoding()), 'UTF8'), ''
	), $3, pg_catalog.convert_from(
		pg_catalog.convert_to($4, pg_catalog.pg_client_encoding()), 'UTF8')::jsonb)`

// encodeMessage validates m and returns its headers as JSON. It replaces a nil payload, which would
// be stored as NULL.
func encodeMessage(m *Message) (string, error) {
	if m.Payload == nil {
		m.Payload = []byte{}
	}
	if err := m.Validate(); err != nil || len(m.Headers) == 0 {
		return "{}", err
	}
	headers, err := json.Marshal(m.Headers)
	if err == nil && len(headers) > pgbranch.MaxHeaders {
		err = fmt.Errorf("headers must have at most %d bytes as JSON (got %d)",
			pgbranch.MaxHeaders, len(headers))
	}
	return string(headers), err
}

// Once reports whether the transaction of ctx is the first to process a message. If it is not, the
// message was processed already, and the transaction should do nothing else. The record of the id
// and the work commit together, so a consumer that calls Once first processes each message exactly
// once, however often the message arrives.
//
// Consumer names the service that processes the messages. Services that share a database need
// different names, and all processes of one service use the same name. An id is remembered for 8
// days. A copy that arrives later counts as new.
func (db *DB) Once(ctx context.Context, consumer, messageID string) (bool, error) {
	for field, text := range map[string]string{"consumer": consumer, "message id": messageID} {
		if text == "" || len(text) > pgbranch.MaxReceived {
			err := fmt.Errorf("pgxtx: %s: a %s must have 1 to %d bytes (got %d)", db.resource,
				field, pgbranch.MaxReceived, len(text))
			client.Fail(ctx, err)
			return false, err
		}
	}
	b, err := db.joinBranch(ctx)
	if err != nil {
		return false, err
	}
	tag, err := (&tx{b: b}).Exec(ctx, pgbranch.PutReceived, consumer, messageID)
	return err == nil && tag.RowsAffected() == 1, db.wrapOutboxError(err)
}
