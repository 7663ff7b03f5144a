package groups

import (
	"crypto/sha256"
	"fmt"

	"github.com/jackc/pgx/v5"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgvalues"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// keyConsumer is the name under which idempotency keys are kept.
const keyConsumer = "gavel execute"

// member is one request.
type member struct {
	pgxtx.Member
	group *group
	begin txn.BeginRequest
	// key is the idempotency key as the databases keep it.
	key string
	// results has that of the last run of each statement, and sizes their bytes.
	results []*gavelv1.StatementResult
	sizes   []int
}

// queue adds the statements. The key is written at every database, so a repetition can see that
// the first call has committed at each.
func (m *member) queue(request *gavelv1.ExecuteTransactionRequest) error {
	n := len(request.GetStatements())
	if most := pgxtx.MaxMemberStatements - len(m.group.dbs) + 1; n > most && m.begin.Key != "" {
		return txn.Refusef(txn.ReasonInvalid, "statements", "must have at most %d entries in a "+
			"group at these resources (got %d)", most, n)
	}
	m.results, m.sizes = make([]*gavelv1.StatementResult, n), make([]int, n)
	for i, s := range request.GetStatements() {
		args, err := encodeArgs(s)
		if err != nil {
			return err
		}
		var queued *pgxtx.Statement
		if db := m.group.findDB(s.GetResource()); s.ExpectRows == nil {
			queued = m.Queue(db, s.GetSql(), args...)
		} else {
			queued = m.QueueExactly(db, s.GetExpectRows(), s.GetSql(), args...)
		}
		queued.Read(func(rows pgx.Rows) error { return m.readResult(i, rows) })
	}
	if m.begin.Key == "" {
		return nil
	}
	m.key = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q%s", m.group.id.principal,
		m.begin.Key)))
	m.OnceWithBody(m.group.dbs[0], keyConsumer, m.key, m.begin.Body)
	for _, db := range m.group.dbs[1:] {
		m.QueueExactly(db, 1, pgbranch.PutReceived, keyConsumer, m.key)
	}
	return nil
}

// encodeArgs leaves the types to the server, and asks for results as text. pgx sends a string as
// it is, for any type.
func encodeArgs(s *gavelv1.TransactionStatement) ([]any, error) {
	decoded, err := wire.DecodeStatement(s, s.ExpectRows)
	if err != nil {
		return nil, err
	}
	values, formats, err := pgvalues.Encode(decoded.Args)
	args := []any{pgx.QueryResultFormats{pgx.TextFormatCode}}
	for i, v := range values {
		switch {
		case decoded.Args[i] == nil:
			args = append(args, nil)
		case formats[i] == pgx.BinaryFormatCode:
			args = append(args, v)
		default:
			args = append(args, string(v))
		}
	}
	return args, err
}

// readResult replaces the result of a statement. Statements at different databases are read at the
// same time, so each one has an equal share of the limits.
func (m *member) readResult(i int, rows pgx.Rows) error {
	out, size, shares := &gavelv1.StatementResult{}, 0, len(m.results)
	for _, f := range rows.FieldDescriptions() {
		out.Columns = append(out.Columns, f.Name)
	}
	for rows.Next() {
		values, _, err := pgvalues.Decode(rows.FieldDescriptions(), rows.RawValues())
		if err != nil {
			return err
		}
		row := wire.EncodeRows([][]any{values})[0]
		out.Rows, size = append(out.Rows, row), size+proto.Size(row)
		if len(out.Rows) > wire.MaxResultRows/shares || size > wire.MaxResultBytes/shares {
			return fmt.Errorf("the result is too large: in a group, each of %d statements must "+
				"return at most %d rows and %d bytes", shares, wire.MaxResultRows/shares,
				wire.MaxResultBytes/shares)
		}
	}
	out.RowsAffected = rows.CommandTag().RowsAffected()
	growth := int64(size - m.sizes[i])
	if m.group.resultBytes.Add(growth) > maxBytes && growth > 0 {
		m.group.resultBytes.Add(-growth)
		return errNoRoom
	}
	m.results[i], m.sizes[i] = out, size
	return nil
}

var errNoRoom = fmt.Errorf("the results of a group must have at most %d bytes", maxBytes)

func (m *member) releaseResults() {
	for _, size := range m.sizes {
		m.group.resultBytes.Add(-int64(size))
	}
}
