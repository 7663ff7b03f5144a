package pglog

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// maxNotifications bounds the distinct payloads that a session buffers.
const maxNotifications = 256

// Notify sends a payload to the clients that listen on a channel. Replicas use it when they cannot
// reach each other. The payload is not stored, and may be lost.
func (k kv) Notify(ctx context.Context, channel, payload string) error {
	_, err := k.c.execHint(ctx, `SELECT pg_notify($1, $2)`, channel, payload)
	return err
}

// Notifications listens on a channel, and returns the distinct payloads since the previous call. A
// client can use only one channel.
func (k kv) Notifications(ctx context.Context, channel string) ([]string, error) {
	return withSession(ctx, k.c.hints, func(ctx context.Context, s *session) ([]string, error) {
		_, err := s.Exec(ctx, "LISTEN "+pgx.Identifier{channel}.Sanitize())
		payloads := s.notifications
		s.notifications = nil
		return payloads, err
	})
}

func (s *session) bufferNotification(_ *pgconn.PgConn, n *pgconn.Notification) {
	if len(s.notifications) < maxNotifications && !slices.Contains(s.notifications, n.Payload) {
		s.notifications = append(s.notifications, n.Payload)
	}
}
