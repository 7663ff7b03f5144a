package postgres

import (
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// Crowd has the resource act as if very much was prepared at its server, or not.
func (r *Resource) Crowd(yes bool) { r.manyPrepared.Store(yes) }

// OutboxAnswer replaces the constant outboxTimeout.
func (r *Resource) OutboxAnswer(d time.Duration) { r.outbox.timeout = d }

// Sends reports whether the resource sends notifications.
func (r *Resource) Sends() bool {
	r.outbox.mu.Lock()
	defer r.outbox.mu.Unlock()
	return r.outbox.stop != nil
}

// Dial has the resource connect by dial from now on.
func (r *Resource) Dial(dial pgconn.DialFunc) {
	r.connector.adjust = func(c *pgconn.Config) { c.DialFunc = dial }
}

// CommitsWakeOutbox reports whether a commit triggers a poll of the outbox.
func (r *Resource) CommitsWakeOutbox() bool { return r.outbox.isUsed.Load() }
