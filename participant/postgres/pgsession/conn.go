package pgsession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/pgopening"
	"github.com/gavel-tx/gavel/internal/pgvalues"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/session"
	"github.com/gavel-tx/gavel/txn"
)

// conn is one session with a branch open in it.
type conn struct {
	pg      *pgconn.PgConn
	name    txn.Name
	prepare pgbranch.PrepareOptions
	opening pgopening.Opening
	// wrote: something other than SELECT and SHOW was seen.
	wrote bool
	// readOnly: it is never prepared.
	readOnly bool
	// release gives the connection back.
	release func()
}

var _ session.Conn = (*conn)(nil)

// ErrEnded is wrapped by the error of a statement that has ended the branch's transaction, although
// its first words did not show that. The earlier work of the branch is committed or rolled back, as
// that SQL decided. The session is closed, and the branch votes No.
var ErrEnded = errors.New("pgsession: SQL has ended the transaction from within")

// Identity implements session.Conn.
func (c *conn) Identity() txn.Identity { return c.prepare.Expect }

// Run implements session.Conn.
func (c *conn) Run(
	ctx context.Context, s session.Statement, sink session.Sink,
) (session.Result, error) {
	if err := refused(s.SQL); err != nil {
		return session.Result{}, err
	}
	values, formats, err := pgvalues.Encode(s.Args)
	if err != nil {
		return session.Result{}, err
	}
	var sunk error
	tag, err := c.exec(ctx, s.SQL, values, formats, func(rows *pgconn.ResultReader) {
		if sunk = deliver(rows, sink); sunk != nil {
			// The rest of the rows is not read, because the session ends anyway.
			_ = c.pg.Conn().Close()
		}
	})
	switch {
	case sunk != nil:
		return session.Result{}, sunk
	case ctx.Err() != nil && err != nil:
		return session.Result{}, &session.Error{Err: err,
			Reason: fmt.Sprintf("was cancelled: %v", context.Cause(ctx))}
	case err != nil:
		reason, state := reasonOf(err)
		return session.Result{}, session.Failed(err, reason, state)
	case c.pg.TxStatus() != 'T' || controls(s.SQL, tag):
		c.close(ctx)
		return session.Result{}, &session.Error{Err: ErrEnded, Reason: fmt.Sprintf("controlled "+
			"the transaction (%s), which only the coordinator may do: the earlier work of the "+
			"branch is committed or rolled back, as that statement decided; check the data, and "+
			"remove the statement", tag)}
	}
	read := tag.Select() || tag.String() == "SHOW"
	c.wrote = c.wrote || !read
	return session.Result{Rows: tag.RowsAffected(), Read: read}, nil
}

// exec runs a statement, in one round trip with those that the opening puts before it.
func (c *conn) exec(
	ctx context.Context, sql string, values [][]byte, formats []int16,
	read func(*pgconn.ResultReader),
) (tag pgconn.CommandTag, err error) {
	before, err := c.opening.Plan(ctx, c.pg, sql)
	if err != nil {
		return tag, err
	}
	if len(before) == 0 {
		rows := c.pg.ExecParams(ctx, sql, values, nil, formats, nil)
		read(rows)
		return rows.Close()
	}
	var batch pgconn.Batch
	for _, text := range before {
		batch.ExecParams(text, nil, nil, nil, nil)
	}
	batch.ExecParams(sql, values, nil, formats, nil)
	results := c.pg.ExecBatch(ctx, &batch)
	for i := 0; err == nil && results.NextResult(); i++ {
		if i == len(before) {
			read(results.ResultReader())
		}
		tag, err = results.ResultReader().Close()
	}
	return tag, cmp.Or(err, results.Close())
}

// controls reports whether a statement, by its command tag, began or ended a transaction. After AND
// CHAIN another one is open, so the session's state does not show it. ROLLBACK is also the tag of
// ROLLBACK TO, which is the only one that is sent.
func controls(sql string, tag pgconn.CommandTag) bool {
	switch tag.String() {
	case "BEGIN", "START TRANSACTION", "COMMIT", "PREPARE TRANSACTION":
		return true
	case "ROLLBACK":
		first, _ := pgbranch.FirstWord(sql)
		return first != "ROLLBACK" || pgbranch.Controls(sql) != ""
	}
	return false
}

// refused is about a statement that is not sent.
func refused(sql string) error {
	word := pgbranch.Controls(sql)
	if first, _ := pgbranch.FirstWord(sql); first == "COPY" {
		word = first
	}
	switch {
	case strings.ContainsRune(sql, 0):
		return &session.Error{Reason: "was not run: it contains a NUL character"}
	case word == "COPY":
		return &session.Error{Reason: "was not run: COPY needs a direct connection"}
	case word != "":
		return &session.Error{Reason: fmt.Sprintf("was not run: only the coordinator begins and "+
			"ends the transaction; remove %s", word)}
	}
	return nil
}

// deliver hands the rows to the sink, in batches, each of them before more is read.
func deliver(rows *pgconn.ResultReader, sink session.Sink) error {
	if sink == nil {
		sink = func([]string, [][]any) error { return nil }
	}
	var batch [][]any
	var columns []string
	size, told := 0, false
	flush := func() error {
		if told && len(batch) == 0 {
			return nil
		}
		var first []string
		if !told {
			first, told = columns, true
		}
		out := batch
		batch, size = nil, 0
		return sink(first, out)
	}
	for rows.NextRow() {
		if columns == nil {
			columns = names(rows.FieldDescriptions())
		}
		row, n, err := pgvalues.Decode(rows.FieldDescriptions(), rows.Values())
		if err != nil {
			return err
		}
		batch, size = append(batch, row), size+n
		if len(batch) >= session.BatchRows || size >= session.BatchLen {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if columns == nil {
		columns = names(rows.FieldDescriptions())
	}
	if len(columns) == 0 && len(batch) == 0 {
		return nil
	}
	return flush()
}

func names(fields []pgconn.FieldDescription) []string {
	all := make([]string, len(fields))
	for i, f := range fields {
		all[i] = f.Name
	}
	return all
}

// ownSQL runs the client's deferred triggers, and then hides the client's functions, operators and
// tables from the statements that follow. It is made of utility commands alone, which look nothing
// up. It is not LOCAL, since one query follows PREPARE; DISCARD ALL takes it back.
const ownSQL = "SET CONSTRAINTS ALL IMMEDIATE; SET search_path = pg_catalog, pg_temp; " +
	"SHOW transaction_isolation"

// Prepare implements session.Conn. A branch that has only read is not prepared; whether it has is
// asked before, since the answer decides what is sent.
//
// Such a reader is rolled back: a COMMIT would deliver what it notified, before the decision. A
// serializable one must have it checked that what it read holds together, and PREPARE does so, or
// COMMIT where nothing is ever prepared.
func (c *conn) Prepare(ctx context.Context) participant.Vote {
	defer c.release()
	results, err := c.pg.Exec(ctx, ownSQL).ReadAll()
	if err != nil {
		return c.unprepared(ctx, err)
	}
	serializable := string(results[len(results)-1].Rows[0][0]) == "serializable"
	if c.readOnly && serializable {
		return c.voted(ctx, pgbranch.CommitReader(ctx, c.pg))
	}
	if c.readOnly {
		c.rollBack(ctx)
		return participant.Vote{Vote: txn.VoteReadOnly}
	}
	if !c.wrote && !serializable {
		reader, err := pgbranch.Reader(ctx, c.pg)
		if err != nil {
			return c.unprepared(ctx, err)
		}
		if reader {
			c.rollBack(ctx)
			return participant.Vote{Vote: txn.VoteReadOnly}
		}
	}
	return c.voted(ctx, c.opening.Prepare(ctx, c.pg, c.name, c.prepare))
}

// unprepared is the vote where an error came before PREPARE was sent.
func (c *conn) unprepared(ctx context.Context, err error) participant.Vote {
	c.rollBack(ctx)
	v := participant.Vote{Vote: txn.VoteNo,
		Reason: "the session was lost before it prepared, so the server rolls it back"}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		v.Reason, v.SQLState = pg.Message, pg.Code
	}
	return v
}

// voted makes a vote of a verdict.
func (c *conn) voted(ctx context.Context, v pgbranch.Verdict) participant.Vote {
	unsent, ok := errors.AsType[*pgbranch.TransportError](v.Err)
	if v.Vote == txn.VoteUnknown && ok && !unsent.Sent {
		// Nothing was sent, so nothing is prepared, and the branch ends here without effect.
		c.close(ctx)
		v.Vote = txn.VoteNo
	}
	return participant.Vote{Vote: v.Vote, Evidence: v.Evidence, Reason: v.Reason,
		SQLState: v.SQLState}
}

// Rollback implements session.Conn.
func (c *conn) Rollback(ctx context.Context) {
	defer c.release()
	c.rollBack(ctx)
}

// rollBack ends the branch without effect. A connection that cannot be used for a ROLLBACK is
// closed, and its server does the same on its own.
func (c *conn) rollBack(ctx context.Context) {
	if c.pg.IsClosed() {
		c.close(ctx)
		return
	}
	if _, err := c.pg.Exec(ctx, "ROLLBACK").ReadAll(); err != nil || c.pg.TxStatus() != 'I' {
		c.close(ctx)
	}
}

// close ends the connection. It waits, for as long as ctx lasts, until the server was notified.
func (c *conn) close(ctx context.Context) {
	_ = c.pg.Close(ctx)
	select {
	case <-c.pg.CleanupDone():
	case <-ctx.Done():
	}
}
