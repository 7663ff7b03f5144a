package pgsession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
	"github.com/gavel-tx/gavel/internal/postgres/pgvalues"
	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// conn is one session with a branch open in it.
type conn struct {
	pg      *pgconn.PgConn
	name    txn.Name
	prepare pgbranch.PrepareOptions
	opening pgopening.Opening
	// wrote is set once a statement other than SELECT or SHOW has run.
	wrote bool
	// readOnly is set for a read-only resource, whose branches are never prepared.
	readOnly bool
	// release returns the connection to the pool.
	release func()
}

var _ session.Conn = (*conn)(nil)

// ErrEnded is wrapped by the error of a statement that passed the keyword check but ended the
// branch's transaction. That statement has committed or rolled back the branch's earlier work. The
// session is closed, and the branch votes No.
var ErrEnded = errors.New("pgsession: SQL has ended the transaction from within")

// Identity implements session.Conn.
func (c *conn) Identity() txn.Identity { return c.prepare.Expect }

// Run implements session.Conn.
func (c *conn) Run(
	ctx context.Context, s session.Statement, sink session.Sink,
) (session.Result, error) {
	if err := validateStatement(s.SQL); err != nil {
		return session.Result{}, err
	}
	values, formats, err := pgvalues.Encode(s.Args)
	if err != nil {
		return session.Result{}, err
	}
	var sinkErr error
	tag, err := c.exec(ctx, s.SQL, values, formats, func(rows *pgconn.ResultReader) {
		if sinkErr = streamRows(rows, sink); sinkErr != nil {
			// The rest of the rows is not read, because the session ends anyway.
			_ = c.pg.Conn().Close()
		}
	})
	switch {
	case sinkErr != nil:
		return session.Result{}, sinkErr
	case ctx.Err() != nil && err != nil:
		return session.Result{}, &session.Error{Err: err,
			Reason: fmt.Sprintf("was cancelled: %v", context.Cause(ctx))}
	case err != nil:
		reason, state := reasonOf(err)
		return session.Result{}, session.Failed(err, reason, state)
	case c.pg.TxStatus() != 'T' || isTxControl(s.SQL, tag):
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

// exec runs a statement, pipelined with any set-up statements that c.opening still needs.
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

// isTxControl reports whether the command tag shows that a statement began or ended a transaction.
// The session's status is not enough, because AND CHAIN opens a new transaction. ROLLBACK TO is
// allowed, although its tag is also ROLLBACK.
func isTxControl(sql string, tag pgconn.CommandTag) bool {
	switch tag.String() {
	case "BEGIN", "START TRANSACTION", "COMMIT", "PREPARE TRANSACTION":
		return true
	case "ROLLBACK":
		first, _ := pgbranch.FirstWord(sql)
		return first != "ROLLBACK" || pgbranch.Controls(sql) != ""
	}
	return false
}

// validateStatement rejects statements that must not be sent to the server.
func validateStatement(sql string) error {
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

// streamRows passes the rows to sink in batches. It reads no further rows until sink returns.
func streamRows(rows *pgconn.ResultReader, sink session.Sink) error {
	if sink == nil {
		sink = func([]string, [][]any) error { return nil }
	}
	var batch [][]any
	var columns []string
	size, sentColumns := 0, false
	flush := func() error {
		if sentColumns && len(batch) == 0 {
			return nil
		}
		var first []string
		if !sentColumns {
			first, sentColumns = columns, true
		}
		out := batch
		batch, size = nil, 0
		return sink(first, out)
	}
	for rows.NextRow() {
		if columns == nil {
			columns = columnNames(rows.FieldDescriptions())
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
		columns = columnNames(rows.FieldDescriptions())
	}
	if len(columns) == 0 && len(batch) == 0 {
		return nil
	}
	return flush()
}

func columnNames(fields []pgconn.FieldDescription) []string {
	all := make([]string, len(fields))
	for i, f := range fields {
		all[i] = f.Name
	}
	return all
}

// beforePrepareSQL runs the client's deferred triggers, and then hides the client's functions,
// operators and tables from later statements. It uses only utility commands, which resolve no
// names. The SET is not LOCAL, because one query follows PREPARE. DISCARD ALL resets it.
const beforePrepareSQL = "SET CONSTRAINTS ALL IMMEDIATE; SET search_path = pg_catalog, pg_temp; " +
	"SHOW transaction_isolation"

// Prepare implements session.Conn. It first checks whether the branch has only read.
//
// A branch that has only read is rolled back, because COMMIT would deliver its notifications before
// the decision. A serializable branch is the exception, because the server must validate its reads.
// It is prepared, or committed if the resource is read-only.
func (c *conn) Prepare(ctx context.Context) participant.Vote {
	defer c.release()
	results, err := c.pg.Exec(ctx, beforePrepareSQL).ReadAll()
	if err != nil {
		return c.abortBeforePrepare(ctx, err)
	}
	serializable := string(results[len(results)-1].Rows[0][0]) == "serializable"
	if c.readOnly && serializable {
		return c.voteFromVerdict(ctx, pgbranch.CommitReader(ctx, c.pg))
	}
	if c.readOnly {
		c.rollBack(ctx)
		return participant.Vote{Vote: txn.VoteReadOnly}
	}
	if !c.wrote && !serializable {
		reader, err := pgbranch.Reader(ctx, c.pg)
		if err != nil {
			return c.abortBeforePrepare(ctx, err)
		}
		if reader {
			c.rollBack(ctx)
			return participant.Vote{Vote: txn.VoteReadOnly}
		}
	}
	return c.voteFromVerdict(ctx, c.opening.Prepare(ctx, c.pg, c.name, c.prepare))
}

// abortBeforePrepare rolls back and votes No after an error that occurred before PREPARE was sent.
func (c *conn) abortBeforePrepare(ctx context.Context, err error) participant.Vote {
	c.rollBack(ctx)
	v := participant.Vote{Vote: txn.VoteNo,
		Reason: "the session was lost before it prepared, so the server rolls it back"}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		v.Reason, v.SQLState = pg.Message, pg.Code
	}
	return v
}

func (c *conn) voteFromVerdict(ctx context.Context, v pgbranch.Verdict) participant.Vote {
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

// rollBack rolls back the branch. If ROLLBACK fails, it closes the connection, which makes the
// server roll back.
func (c *conn) rollBack(ctx context.Context) {
	if c.pg.IsClosed() {
		c.close(ctx)
		return
	}
	if _, err := c.pg.Exec(ctx, "ROLLBACK").ReadAll(); err != nil || c.pg.TxStatus() != 'I' {
		c.close(ctx)
	}
}

// close closes the connection, and waits until the server is notified or ctx is done.
func (c *conn) close(ctx context.Context) {
	_ = c.pg.Close(ctx)
	select {
	case <-c.pg.CleanupDone():
	case <-ctx.Done():
	}
}
