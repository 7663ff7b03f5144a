package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/gavel-tx/gavel/internal/base/userfile"
)

// JetStream's errors for a message that is too large. Its other errors of class 400 are about an
// account or a stream, such as a full or a sealed one.
const (
	messageExceedsMaximum nats.ErrorCode = 10054
	headerExceedsMaximum  nats.ErrorCode = 10097
)

var (
	// errNoStream is no refusal. A server cannot tell the two apart for a stream of another domain
	// or account.
	errNoStream      = errors.New("no stream answers: it is down, or none has the topic")
	errStillInFlight = errors.New("JetStream has yet to store an earlier copy")
)

func openNATS(a address) *Broker { return &Broker{redacted: a.redacted(), dial: a.dialNATS} }

func (a address) dialNATS() (publisher, error) {
	opts := []nats.Option{nats.Name("gavel"), nats.Timeout(responseTimeout), nats.MaxReconnects(-1),
		// By default a node that is frozen would keep the connection for six minutes.
		nats.PingInterval(responseTimeout / 2),
		// A message that waits for a connection would be sent after its time is up, and again by
		// the relay.
		nats.ReconnectBufSize(-1),
		// The library would print to the standard error. Publishing reports the error.
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})}
	if a.useTLS {
		c, err := a.loadTLS()
		if err != nil {
			return nil, err
		}
		opts = append(opts, nats.Secure(c))
	}
	if a.creds != "" {
		if err := userfile.CheckSize(a.creds, userfile.MaxCredentials); err != nil {
			return nil, err
		}
		opts = append(opts, nats.UserCredentials(a.creds))
	}
	conn, err := a.logIn(opts)
	if err != nil {
		return nil, err
	}
	js, err := conn.JetStream()
	if err != nil {
		conn.Close()
		return nil, err
	}
	return natsPublisher{conn, js}, nil
}

// logIn takes a name without a password for a token, or else for a user who has no password.
func (a address) logIn(opts []nats.Option) (*nats.Conn, error) {
	hosts := strings.Join(a.hosts, ",")
	if a.User != "" && a.Password == "" {
		conn, err := nats.Connect(hosts, append(opts, nats.Token(a.User))...)
		if !errors.Is(err, nats.ErrAuthorization) {
			return conn, err
		}
	}
	return nats.Connect(hosts, append(opts, nats.UserInfo(a.User, a.Password))...)
}

type natsPublisher struct {
	conn *nats.Conn
	js   nats.JetStreamContext
}

func (n natsPublisher) publish(ctx context.Context, m Message) error {
	out := &nats.Msg{Subject: m.Topic, Data: m.Payload, Header: nats.Header{idHeader: {m.ID}}}
	for name, value := range m.metadata() {
		out.Header.Set(name, value)
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	// JetStream drops copies by the id, for two minutes unless the stream is set up otherwise.
	ack, err := n.js.PublishMsg(out, nats.MsgId(m.ID), nats.Context(ctx))
	switch {
	case err == nil && ack.Sequence == 0:
		return errStillInFlight
	case errors.Is(err, nats.ErrNoStreamResponse):
		return errNoStream
	case isRefusedByNATS(err):
		return &RefusedError{err}
	case errors.Is(err, context.DeadlineExceeded) && n.conn.LastError() != nil:
		// A missing permission is reported apart from the request.
		return fmt.Errorf("no answer; the connection's last error: %w", n.conn.LastError())
	}
	return err
}

func isRefusedByNATS(err error) bool {
	if e, ok := errors.AsType[*nats.APIError](err); ok {
		return e.ErrorCode == messageExceedsMaximum || e.ErrorCode == headerExceedsMaximum
	}
	return errors.Is(err, nats.ErrMaxPayload) || errors.Is(err, nats.ErrBadSubject)
}

// isClosed is true after two failed logins in a row, and after some errors of the protocol.
func (n natsPublisher) isClosed() bool { return n.conn.IsClosed() }

func (n natsPublisher) close() error {
	n.conn.Close()
	return nil
}
