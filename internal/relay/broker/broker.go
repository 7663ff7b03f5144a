// Package broker sends messages to Kafka, NATS and HTTP servers, in the format of watermill.
//
//	kafka://USER:PASSWORD@HOST:PORT,…?tls=true   a topic is a topic
//	nats://USER:PASSWORD@HOST:PORT,…?tls=true    a topic is a subject of a JetStream stream
//	https://HOST/PATH                            a POST for each message
//
// [Broker.Publish] returns nil only when the broker has stored the message:
//
//   - Kafka: all replicas in sync have it (acks=all). The producer is idempotent, so its own
//     repetitions are stored once and in order.
//   - NATS: JetStream has acknowledged it. A message to which no stream listens is an error.
//   - HTTP: the answer is 2xx. Redirects are not followed, because most lose the message.
//
// Anything else is an error, after which the message may have been stored anyway. Each broker has
// a short list of errors that refuse the message; every other error means "later".
package broker

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/url"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// These headers are part of the wire format. [pgbranch.Message.Validate] reserves their names.
const (
	idHeader    = "_watermill_message_uuid"
	keyHeader   = "gavel_key"
	topicHeader = "gavel_topic"
)

const (
	// responseTimeout is how long a broker may take for one answer.
	responseTimeout = 10 * time.Second
	// publishTimeout is how long an HTTP server, or Kafka with its retries, may take for one
	// message.
	publishTimeout = 30 * time.Second
)

// Message is one that was committed. Its id stays the same however often it is sent.
type Message struct {
	pgbranch.Message
	ID string
}

// metadata returns the application's headers, together with the topic and the key.
func (m Message) metadata() map[string]string {
	all := map[string]string{topicHeader: m.Topic}
	maps.Copy(all, m.Headers)
	if m.Key != "" {
		all[keyHeader] = m.Key
	}
	return all
}

// RefusedError says that the broker has refused a message for its content, and would do it again.
type RefusedError struct{ Err error }

func (e *RefusedError) Error() string { return e.Err.Error() }

func (e *RefusedError) Unwrap() error { return e.Err }

// BusyError says that the broker has named the time of the next attempt.
type BusyError struct {
	Err        error
	RetryAfter time.Duration
	// IsRateLimit: other messages should slow down too.
	IsRateLimit bool
}

func (e *BusyError) Error() string { return e.Err.Error() }

func (e *BusyError) Unwrap() error { return e.Err }

// publisher is a connection to a broker. It is safe for concurrent use.
type publisher interface {
	// publish returns nil when the broker has stored the message, and a [RefusedError] if it never
	// will.
	publish(ctx context.Context, m Message) error
	// isClosed reports whether the connection has ended for good.
	isClosed() bool
	close() error
}

// Broker is the address of one broker. It connects when the first message is sent, so a process can
// start while the broker is down. It is safe for concurrent use.
type Broker struct {
	redacted string
	dial     func() (publisher, error)
	// reloader, if not nil, replaces all other fields but redacted.
	reloader *reloader

	// dialing lets all messages that wait for a connection share the attempt.
	dialing singleflight.Group
	mu      sync.Mutex
	// conn is nil before the first connection.
	conn     publisher
	isClosed bool
}

// String is the address without secrets.
func (b *Broker) String() string { return b.redacted }

// Publish returns nil when the broker has stored the message. The error is a [RefusedError] if the
// broker refuses this message, and holds no secrets.
func (b *Broker) Publish(ctx context.Context, m Message) error {
	if b.reloader != nil {
		return b.reloader.publish(ctx, m)
	}
	if err := m.Validate(); err != nil {
		return &RefusedError{err}
	}
	conn, err := b.getOrDial(ctx)
	if err != nil {
		return stripURL(err)
	}
	return stripURL(conn.publish(ctx, m))
}

// getOrDial returns when ctx ends, and leaves the attempt to its own time limits.
func (b *Broker) getOrDial(ctx context.Context) (publisher, error) {
	if conn := b.liveConn(); conn != nil {
		return conn, nil
	}
	dialed := b.dialing.DoChan("", func() (any, error) {
		if conn := b.liveConn(); conn != nil {
			return conn, nil // Another attempt has succeeded since this call looked.
		}
		p, err := b.dial()
		if err != nil {
			return nil, err
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.isClosed {
			return nil, errors.Join(net.ErrClosed, p.close())
		}
		b.conn = p
		return p, nil
	})
	select {
	case made := <-dialed:
		p, _ := made.Val.(publisher)
		return p, made.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// liveConn returns the connection, or nil if one must be made.
func (b *Broker) liveConn() publisher {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.conn == nil || b.conn.isClosed() {
		return nil
	}
	return b.conn
}

// Close ends the connections. Publish must not be called any longer.
func (b *Broker) Close() error {
	if b.reloader != nil {
		return b.reloader.close()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isClosed = true; b.conn == nil {
		return nil
	}
	return b.conn.close()
}

// stripURL takes the address off an error: its path or query may be a secret.
func stripURL(err error) error {
	if at, ok := errors.AsType[*url.Error](err); ok {
		return at.Err
	}
	return err
}
