package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
)

const (
	// maxTopics limits the topics of a list.
	maxTopics = 1000
	// changedByOperator is the payload of a notification that makes the relay read the table again.
	changedByOperator = "changed"
)

// TopicStatus is how far the messages of a topic have come.
type TopicStatus struct {
	Resource string `json:"resource"`
	Topic    string `json:"topic"`
	// Waiting are to be sent, and Dead are not sent any longer.
	Waiting int64 `json:"waiting"`
	Dead    int64 `json:"dead"`
	// Oldest is when the oldest one that waits was written.
	Oldest *time.Time `json:"oldest"`
}

// FailedMessage is a message that was tried and not sent.
type FailedMessage struct {
	Resource string `json:"resource"`
	ID       int64  `json:"id"`
	// MessageID is the id that the broker is sent.
	MessageID string `json:"message_id"`
	Topic     string `json:"topic"`
	Key       string `json:"key"`
	Attempts  int    `json:"attempts"`
	Error     string `json:"error"`
	// Next is the time of the next attempt. It is nil for a dead letter.
	Next *time.Time `json:"next_attempt"`
	Dead bool       `json:"dead"`
}

// Outbox is the part of an outbox that waits, with dead letters first.
type Outbox struct {
	Topics []TopicStatus   `json:"topics"`
	Failed []FailedMessage `json:"failed"`
}

// ErrNoOutbox is returned for a database without the table gavel.message.
var ErrNoOutbox = errors.New("the database has no outbox")

// SetUpCommand returns the command that sets the outbox up for the role in a database's address.
// If the address is invalid, the command has the default role of gavel init.
func SetUpCommand(resource string, db Database) string {
	role := cmp.Or(pglogin.User(db.DSN), "gavel")
	return shell.SetUp{Part: "outbox", Resource: resource, Role: role}.String()
}

// requireOutbox asks the catalogue. A query of the table could not tell a missing table from a
// missing right to use the schema.
func requireOutbox(ctx context.Context, conn *pgx.Conn) error {
	var exists bool
	err := conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_class c
		JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname = 'gavel' AND c.relname = 'message')`).Scan(&exists)
	if err == nil && !exists {
		return ErrNoOutbox
	}
	return err
}

// List lists what waits in a database, with up to limit messages that failed.
func List(
	ctx context.Context, name string, db Database, limit int,
) (out Outbox, err error) {
	err = withConn(ctx, db, func(conn *pgx.Conn) error {
		if err := requireOutbox(ctx, conn); err != nil {
			return err
		}
		rows, err := conn.Query(ctx, `SELECT $1, topic, count(*) FILTER (WHERE dead IS NULL),
			count(dead), min(written) FILTER (WHERE dead IS NULL)
			FROM gavel.message GROUP BY topic ORDER BY topic LIMIT $2`, name, maxTopics)
		if err == nil {
			out.Topics, err = pgx.CollectRows(rows, pgx.RowToStructByPos[TopicStatus])
		}
		if err != nil {
			return err
		}
		rows, err = conn.Query(ctx, `SELECT $1, id, message::text, topic, coalesce(key, ''),
			attempts, error, CASE WHEN dead IS NULL THEN next END, dead IS NOT NULL
			FROM gavel.message WHERE attempts > 0 ORDER BY dead IS NULL, id LIMIT $2`, name, limit)
		if err == nil {
			out.Failed, err = pgx.CollectRows(rows, pgx.RowToStructByPos[FailedMessage])
		}
		return err
	})
	return out, err
}

// ErrUnconfirmed is wrapped by the error of a [Retry] or [Drop] that may have taken effect.
var ErrUnconfirmed = errors.New("the change was not answered")

// Retry has messages that failed sent again, or all dead letters for no ids, and returns how many.
func Retry(ctx context.Context, db Database, ids []int64) (n int64, err error) {
	return modifyFailed(ctx, db, ids, `UPDATE gavel.message
		SET refusals = 0, next = NULL, dead = NULL WHERE attempts > 0 AND `)
}

// Drop removes messages that failed, and returns how many.
func Drop(ctx context.Context, db Database, ids []int64) (n int64, err error) {
	return modifyFailed(ctx, db, ids, "DELETE FROM gavel.message WHERE attempts > 0 AND ")
}

func modifyFailed(
	ctx context.Context, db Database, ids []int64, sql string,
) (n int64, err error) {
	err = withConn(ctx, db, func(conn *pgx.Conn) error {
		if err := requireOutbox(ctx, conn); err != nil {
			return err
		}
		which, args := "dead IS NOT NULL", []any{}
		if len(ids) > 0 {
			which, args = "id = ANY ($1)", []any{ids}
		}
		tag, err := conn.Exec(ctx, sql+which, args...)
		if n = tag.RowsAffected(); err == nil {
			notifyChanged(ctx, conn)
		} else if _, answered := errors.AsType[*pgconn.PgError](err); !answered {
			return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
		}
		return err
	})
	return n, err
}

// notifyChanged follows a committed change. Without it the relay finds the change in a minute.
func notifyChanged(ctx context.Context, conn *pgx.Conn) {
	_, _ = conn.Exec(ctx, "NOTIFY "+pgbranch.MessageChannel+", '"+changedByOperator+"'")
}

func withConn(ctx context.Context, db Database, f func(*pgx.Conn) error) error {
	conn, err := connect(ctx, db, commandName)
	if err != nil {
		return err
	}
	err = f(conn)
	_ = conn.Close(ctx) // the answer is there
	return err
}
