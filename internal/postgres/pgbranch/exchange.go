package pgbranch

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
)

// result is the response to one statement. Its strings do not alias the connection's buffer.
type result struct {
	tag string
	// rows hold NULL as "": no statement of this package needs the difference.
	rows [][]string
	// warning is the last notice of severity WARNING that came before the statement was complete.
	warning string
}

// reply is the response to one message: the results before the first error, and that error.
type reply struct {
	results []result
	err     *pgconn.PgError
	// partial is the incomplete result at the end of the reply, if any.
	partial result
	// notified is set if reading the reply consumed a notification.
	notified bool
	// unreplicated is set if a commit has stopped waiting for its synchronous standby.
	unreplicated bool
}

// singleRow returns the values of the only row of a reply with one statement.
func (r reply) singleRow(columns int) ([]string, error) {
	if r.err != nil {
		return nil, r.err
	}
	if len(r.results) != 1 || len(r.results[0].rows) != 1 ||
		len(r.results[0].rows[0]) != columns {
		return nil, fmt.Errorf("%w: not one row of %d columns", ErrProtocol, columns)
	}
	return r.results[0].rows[0], nil
}

// sendQueries sends Query messages and reads their replies in one round trip. Each message has its
// own transaction and its own error. The returned error is always a [TransportError], and comes
// with the replies received so far.
//
// sendQueries avoids pgconn's readers for two reasons. They pass notices only to the application's
// handler. They also send a cancel request when ctx is done, which makes PREPARE or COMMIT PREPARED
// report success without waiting for the synchronous standby.
func sendQueries(ctx context.Context, conn *pgconn.PgConn, queries ...string) ([]reply, error) {
	messages := make([]message, len(queries))
	for i, q := range queries {
		messages[i] = func(f *pgproto3.Frontend) { f.SendQuery(&pgproto3.Query{String: q}) }
	}
	return sendMessages(ctx, conn, messages...)
}

// message writes one request: a Query, or several statements followed by a Sync.
type message func(*pgproto3.Frontend)

// statement is one statement of a message. It is either the text of a utility command, or the name
// of a prepared statement with its parameters. This package passes its own parameters as text.
type statement struct {
	sql, name string
	// needsParse prepares the statement under its name in the same message.
	needsParse bool
	parameters []string
	// encoded and formats hold parameters that the caller has already encoded.
	encoded [][]byte
	formats []int16
}

// pipelineMessage returns a message that binds and executes the statements. As in a multi-statement
// Query, the first error skips the remaining statements.
func pipelineMessage(statements ...statement) message {
	return func(f *pgproto3.Frontend) {
		for _, s := range statements {
			if s.needsParse {
				// An interrupted attempt may already have prepared this name. Closing an unknown
				// name is not an error.
				f.SendClose(&pgproto3.Close{ObjectType: 'S', Name: s.name})
			}
			if s.needsParse || s.name == "" {
				f.SendParse(&pgproto3.Parse{Name: s.name, Query: s.sql})
			}
			bind := pgproto3.Bind{PreparedStatement: s.name, Parameters: s.encoded,
				ParameterFormatCodes: s.formats}
			for _, p := range s.parameters {
				bind.Parameters = append(bind.Parameters, []byte(p))
			}
			f.SendBind(&bind)
			f.SendExecute(&pgproto3.Execute{})
		}
		f.SendSync(&pgproto3.Sync{})
	}
}

// sendMessages is sendQueries for any kind of message.
func sendMessages(ctx context.Context, conn *pgconn.PgConn, messages ...message) ([]reply, error) {
	switch {
	case conn.IsClosed():
		return nil, &TransportError{Err: errClosed}
	case conn.IsBusy():
		return nil, &TransportError{Err: ErrBusy}
	case ctx.Err() != nil:
		return nil, &TransportError{Err: context.Cause(ctx)}
	}
	guard := watchContext(ctx, conn)
	replies, err := roundTrip(conn, messages)
	guard.release()
	if err != nil {
		// Do not pass ctx: if it is done, pgconn would send a cancel request.
		_ = conn.Close(context.Background())
		if cause := context.Cause(ctx); cause != nil {
			err = fmt.Errorf("%w: %w", cause, err)
		}
		return replies, &TransportError{Sent: true, Err: err}
	}
	return replies, nil
}

func roundTrip(conn *pgconn.PgConn, messages []message) ([]reply, error) {
	for _, write := range messages {
		write(conn.Frontend())
	}
	if err := conn.Frontend().Flush(); err != nil {
		return nil, err
	}
	replies := make([]reply, 0, len(messages))
	for range messages {
		r, err := receiveReply(conn)
		replies = append(replies, r)
		if err != nil {
			return replies, err
		}
	}
	return replies, nil
}

// receiveReply reads one reply, up to ReadyForQuery. After an error it returns the partial reply,
// because the command tags received so far are still valid.
func receiveReply(conn *pgconn.PgConn) (reply, error) {
	var r reply
	for {
		msg, err := conn.ReceiveMessage(context.Background())
		if err != nil {
			return r, err
		}
		switch m := msg.(type) {
		case *pgproto3.DataRow:
			r.partial.rows = append(r.partial.rows, copyRow(m.Values))
		case *pgproto3.NoticeResponse:
			if m.SeverityUnlocalized == "WARNING" {
				r.partial.warning = fmt.Sprintf("%s (SQLSTATE %s)", m.Message, m.Code)
				r.unreplicated = r.unreplicated || m.Routine == branchsql.StandbyWaitRoutine
			}
		case *pgproto3.NotificationResponse:
			r.notified = true
		case *pgproto3.CommandComplete:
			r.partial.tag = string(m.CommandTag)
			r.results, r.partial = append(r.results, r.partial), result{}
		case *pgproto3.ErrorResponse:
			// FATAL means that the connection ends now; no ReadyForQuery will come.
			if r.err = pgconn.ErrorResponseToPgError(m); isFatal(r.err) {
				return r, r.err
			}
		case *pgproto3.ReadyForQuery:
			return r, nil
		}
	}
}

func copyRow(values [][]byte) []string {
	row := make([]string, len(values))
	for i, v := range values {
		row[i] = string(v)
	}
	return row
}

// contextWatcher interrupts a read when a context is done, by setting a deadline in the past.
// Closing the socket instead would make pgconn send a cancel request.
type contextWatcher struct {
	conn *pgconn.PgConn
	stop func() bool
	done chan struct{}
}

func watchContext(ctx context.Context, conn *pgconn.PgConn) *contextWatcher {
	w := &contextWatcher{conn: conn, done: make(chan struct{})}
	w.stop = context.AfterFunc(ctx, func() {
		defer close(w.done)
		// SetDeadline fails only on a closed socket, which also interrupts the read.
		_ = conn.Conn().SetDeadline(time.Unix(1, 0))
	})
	return w
}

// release stops the watcher, and clears the deadline if the watcher has fired. If the context is
// cancelled just as the last byte arrives, the connection stays usable.
func (w *contextWatcher) release() {
	if w.stop() {
		return
	}
	<-w.done
	_ = w.conn.Conn().SetDeadline(time.Time{})
}
