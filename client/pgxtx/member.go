package pgxtx

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// The limits of a [Member].
const (
	// MaxMemberStatements limits the total number of statements and messages.
	MaxMemberStatements = 256
	// MaxMemberBytes limits the total size of the SQL and the encoded arguments. It does not
	// apply if the context of Do has a transaction, a lock or a session.
	MaxMemberBytes = 2 << 20
)

// Errors of [Group.Do].
var (
	// ErrMember is wrapped if a member is invalid or exceeds a limit. The member has changed
	// nothing.
	ErrMember = errors.New("pgxtx: invalid member")
	// ErrDuplicate is wrapped if an earlier member with the same key has committed. The duplicate
	// has changed nothing.
	ErrDuplicate = errors.New("pgxtx: a member with this key has already committed")
	// ErrKeyReused is wrapped in place of ErrDuplicate if the earlier member had another body.
	ErrKeyReused = errors.New("pgxtx: a member with this key and another body has committed")
)

// MemberError is wrapped by the client.AbortedError of a member that has failed through its own
// fault. Without a MemberError, the whole group failed or the member's wait ended.
type MemberError struct {
	// Statement is the position of the failed statement or message, starting at 1. It is -1 if the
	// commit failed. It is 0 if the idempotency key's statement failed, which does not necessarily
	// mean that the key is a duplicate.
	Statement int
	Err       error
}

// Error names the statement, and includes the hint for a violated constraint.
func (e *MemberError) Error() string {
	text := fmt.Sprint(e.Err)
	pg, ok := errors.AsType[*pgconn.PgError](e.Err)
	if ok && pg.ConstraintName != "" && pg.Hint != "" {
		text += "; " + pg.Hint
	}
	if e.Statement <= 0 {
		return text
	}
	return fmt.Sprintf("statement %d: %s", e.Statement, text)
}

func (e *MemberError) Unwrap() error { return e.Err }

// Member is one transaction for [Group.Do], with all its statements. The zero value is empty. Its
// methods send nothing, and Do returns their errors. It is not safe for concurrent use, and neither
// it nor its arguments may change while Do runs.
type Member struct {
	statements []*Statement
	key        *Statement
	err        error

	result   txn.Result
	position uint64
}

// Statement is a statement that was added to a [Member].
type Statement struct {
	db *DB
	// number is reported as MemberError.Statement.
	number int
	sql    string
	args   []any
	// exactly is the expected row count, or anyRows.
	exactly int64
	// isOwn is true if the statement writes to one of gavel's tables.
	isOwn   bool
	formats pgx.QueryResultFormats
	read    func(pgx.Rows) error
}

// Queue adds a statement at a database: one SELECT, INSERT, UPDATE, DELETE, MERGE, WITH, VALUES or
// CALL. Other kinds, and set_config, are refused, because later members would notice them. The
// supported pgx options are QueryResultFormats as the first argument, and then NamedArgs or
// StrictNamedArgs.
//
// The statements of one database run in order. Different databases run in parallel, unless the
// client has a client.GlobalIsolation.
func (m *Member) Queue(db *DB, sql string, args ...any) *Statement {
	s := m.addStatement(db, sql, args)
	if len(args) > 0 {
		if formats, ok := args[0].(pgx.QueryResultFormats); ok {
			s.formats, s.args = formats, args[1:]
		}
	}
	if err := cmp.Or(s.rewriteNamedArgs(), s.validate()); err != nil {
		m.fail(s, err)
	}
	return s
}

// QueueExactly is [Member.Queue] for a statement that must change or return exactly the given
// number of rows. With any other number the member fails, and its error wraps [ErrRows].
func (m *Member) QueueExactly(db *DB, rows int64, sql string, args ...any) *Statement {
	s := m.Queue(db, sql, args...)
	if s.exactly = rows; rows < 0 {
		m.fail(s, fmt.Errorf("rows must be at least 0 (got %d)", rows))
	}
	return s
}

// Publish is [DB.Publish] for a member. Messages of a key arrive in the serial order of members.
func (m *Member) Publish(db *DB, message Message) {
	headers, err := encodeMessage(&message)
	s := m.addStatement(db, putMessageSQL,
		[]any{message.Topic, message.Key, message.Payload, headers})
	if s.isOwn = true; err != nil {
		m.fail(s, err)
	}
}

// Once makes the member happen at most once: if a member with this consumer and key has committed,
// the error of Do wraps [ErrDuplicate], whatever its statements would do now. The key is kept at
// db, like the id of [DB.Once], for 8 days. A member has one key at most.
func (m *Member) Once(db *DB, consumer, key string) {
	m.setKey(&Statement{db: db, sql: pgbranch.PutReceived, args: []any{consumer, key}, exactly: 1})
}

// OnceWithBody is [Member.Once] for a key that is bound to a request body. If the key has committed
// with another body, the error wraps [ErrKeyReused]. It writes a second row.
func (m *Member) OnceWithBody(db *DB, consumer, key string, body []byte) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%s", key, body))
	m.setKey(&Statement{db: db, sql: putKeyAndBodySQL, exactly: 2,
		args: []any{consumer, key, hex.EncodeToString(sum[:])}})
}

const putKeyAndBodySQL = `INSERT INTO gavel.received (consumer, message) VALUES ($1, $2), ($1, $3)
	ON CONFLICT DO NOTHING`

// Result returns what is known about the transaction in which the member has committed, or is in
// doubt. It is zero for a failed member, and within InTx.
func (m *Member) Result() txn.Result { return m.result }

// Position returns the member's place in the serial order of its Group, from 1. It is 0 unless the
// member has committed in a group, or has failed there through its own fault.
func (m *Member) Position() uint64 { return m.position }

func (m *Member) addStatement(db *DB, sql string, args []any) *Statement {
	s := &Statement{db: db, number: len(m.statements) + 1, sql: sql, args: args, exactly: anyRows}
	if s.number > MaxMemberStatements {
		m.fail(s, fmt.Errorf("a member must have at most %d statements", MaxMemberStatements))
		return s
	}
	m.statements = append(m.statements, s)
	return s
}

func (m *Member) setKey(s *Statement) {
	for _, arg := range s.args {
		if n := len(arg.(string)); n == 0 || n > pgbranch.MaxReceived {
			m.fail(s, fmt.Errorf("consumer and key must have 1 to %d bytes (got %d)",
				pgbranch.MaxReceived, n))
		}
	}
	if m.key != nil {
		m.fail(s, errors.New("a member must have at most one key"))
	}
	m.key, s.isOwn = s, true
}

// fail records the first validation error.
func (m *Member) fail(s *Statement, err error) {
	if m.err == nil {
		m.err = fmt.Errorf("%w: %w", ErrMember, &MemberError{s.number, err})
	}
}

// allStatements returns the statements in the order in which they run: the key comes first.
func (m *Member) allStatements() []*Statement {
	if m.key == nil {
		return m.statements
	}
	return append([]*Statement{m.key}, m.statements...)
}

// runIn runs the member in the transaction of ctx.
func (m *Member) runIn(ctx context.Context) error {
	for _, s := range m.allStatements() {
		b, err := s.db.joinBranch(ctx)
		if err != nil {
			return err
		}
		if err := s.runAt(ctx, b); err != nil {
			return &MemberError{s.number, err}
		}
	}
	return nil
}

// runAt runs the statement as a query of the application, and returns the member's error or nil.
func (s *Statement) runAt(ctx context.Context, b *branch) error {
	args := s.args
	if s.formats != nil {
		args = append([]any{s.formats}, args...)
	}
	rows, err := (&tx{b: b}).Query(ctx, s.sql, args...)
	var readErr error
	if err == nil && s.read != nil {
		defer rows.Close() // The function that reads can panic.
		readErr = s.read(rows)
	}
	rows.Close()
	err = s.checkResult(cmp.Or(err, rows.Err()), rows.CommandTag(), readErr)
	if err == nil && s.sql == putMessageSQL {
		b.wroteOutbox.Store(true)
	}
	return err
}

// Scan sets the destinations for the statement's first row, as in pgx.Row. If there is no row, the
// member fails with pgx.ErrNoRows. The values are valid only after Do has returned nil.
func (s *Statement) Scan(dest ...any) {
	s.read = func(rows pgx.Rows) error {
		if !rows.Next() {
			return pgx.ErrNoRows
		}
		return rows.Scan(dest...)
	}
}

// Read sets f to read the statement's rows and command tag. An error from f fails the member.
//
// The function is called for each run of the statement, in another goroutine, while the whole group
// waits. So it must be quick, and must replace what an earlier call has stored, as an assignment
// from pgx.CollectRows does. The last call counts, if Do returns nil. Functions at different
// databases run concurrently.
func (s *Statement) Read(f func(pgx.Rows) error) { s.read = f }

// rewriteNamedArgs applies the rewriters of pgx that need no connection.
func (s *Statement) rewriteNamedArgs() (err error) {
	if len(s.args) != 1 {
		return nil
	}
	switch named := s.args[0].(type) {
	case pgx.NamedArgs:
		s.sql, s.args, err = named.RewriteQuery(context.Background(), nil, s.sql, nil)
	case pgx.StrictNamedArgs:
		s.sql, s.args, err = named.RewriteQuery(context.Background(), nil, s.sql, nil)
	}
	return err
}

var setConfigPattern = regexp.MustCompile(`\bset_config\b`)

func (s *Statement) validate() error {
	switch first, _ := pgbranch.FirstWord(s.sql); first {
	case "SELECT", "INSERT", "UPDATE", "DELETE", "MERGE", "WITH", "VALUES", "CALL":
	default:
		return fmt.Errorf("a statement of a group must begin with SELECT, INSERT, UPDATE, DELETE, "+
			"MERGE, WITH, VALUES or CALL (got %.20q)", first)
	}
	if lower := strings.ToLower(s.sql); strings.Contains(lower, "set_config") &&
		setConfigPattern.MatchString(lower) {
		return errors.New("set_config would change a setting of the other members")
	}
	if strings.ContainsRune(s.sql, 0) {
		return errors.New("the text contains a NUL character")
	}
	for _, arg := range s.args {
		switch arg.(type) {
		case pgx.QueryExecMode, pgx.QueryResultFormats, pgx.QueryResultFormatsByOID,
			pgx.QueryRewriter:
			return fmt.Errorf("a statement of a group takes no %T", arg)
		}
	}
	return nil
}

// checkResult returns an error if the statement's result fails its member.
func (s *Statement) checkResult(err error, tag pgconn.CommandTag, readErr error) error {
	isKey := s.number == 0
	switch {
	case err != nil && s.isOwn:
		return s.db.wrapOutboxError(err)
	case err != nil:
		return err
	case isKey && tag.RowsAffected() == 0:
		return ErrDuplicate
	case isKey && tag.RowsAffected() < s.exactly:
		return ErrKeyReused
	}
	return cmp.Or(pgbranch.Count(tag, s.exactly), readErr)
}
