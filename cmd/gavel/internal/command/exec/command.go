// Package exec is `gavel exec`: statements at several databases, as one transaction, from the
// command line. The coordinator and its participants run them; this process needs no database.
//
// Its JSON is that of the API's message.
package exec

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// options are what the command can be told.
type options struct {
	coordinator reach.Coordinator
	timeout     time.Duration
	key, label  string
	expect      []int64
	format      ui.Format
	group       bool
}

const long = `Run statements in several databases as one atomic transaction.

The coordinator runs the statements, so its --execute setting must include each resource. With
--expect, the transaction is rolled back if a statement changes or returns a different number of
rows.

Exit codes: 0 committed, 6 rolled back, 5 outcome unknown. With 2, 3 or 4, nothing was changed.
An error shows the outcome and, if available, the SQLSTATE.

If the outcome is unknown, retry with the same --key. The transaction commits at most once.
Without --key, the command generates a key.`

// connectTimeout bounds the search for a coordinator that does not answer.
const connectTimeout = 5 * time.Second

// decisionTimeout is what a transaction may take beyond its timeout: for its decision, and for its
// branches to be finished.
const decisionTimeout = 30 * time.Second

// Command is `gavel exec`.
func Command(io ui.IO) *cobra.Command {
	o := &options{format: ui.Table}
	cmd := &cobra.Command{
		Use:   "exec RESOURCE SQL [RESOURCE SQL ...]",
		Short: "Run statements in several databases as one transaction",
		Long:  long,
		Example: `  gavel exec bank_a 'update acct set bal=bal-1' bank_b 'update acct set bal=bal+1'
  gavel exec --expect 1,1 --key order-42 bank_a 'delete …' bank_b 'insert …'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := o.buildRequest(args)
			if err != nil {
				return err
			}
			return o.run(cmd.Context(), io, r)
		},
	}
	fs := cmd.Flags()
	o.coordinator.AddFlags(fs, io.Getenv)
	fs.StringVar(&o.key, "key", "", "idempotency `KEY`: retries with the same key commit at most "+
		"once")
	fs.Int64SliceVar(&o.expect, "expect", nil, "number of `ROWS` that each statement must change "+
		"or return, in order; -1 for any")
	fs.StringVar(&o.label, "label", "", "label `TEXT` that gavel tx shows for the transaction")
	fs.BoolVar(&o.group, "group", false, "share a transaction with concurrent requests, which is "+
		"faster under load; statements may run several times")
	input.DurationVar(fs, &o.timeout, "timeout", 30*time.Second,
		"time after which the transaction is rolled back if it is not decided")
	fs.VarP(&o.format, "output", "o", "output format; json prints the API response")
	return cmd
}

func (o *options) buildRequest(args []string) (*gavelv1.ExecuteTransactionRequest, error) {
	n := len(args) / 2
	switch {
	case n == 0 || len(args)%2 != 0:
		return nil, exit.Usagef("For example: gavel exec bank_a 'select 1'.",
			"statements must be pairs of RESOURCE SQL (got %d arguments)", len(args))
	case len(o.expect) > n:
		return nil, exit.Usagef("", "--expect must have one number for each statement (got %d "+
			"numbers for %d statements)", len(o.expect), n)
	case o.timeout <= 0:
		return nil, exit.Usagef("", "--timeout must be positive (got %v)", o.timeout)
	}
	// No message can carry other bytes, and the failed call would look like a lost answer.
	for _, text := range append([]string{o.key, o.label}, args...) {
		if !utf8.ValidString(text) {
			return nil, exit.Usagef("Convert the text to UTF-8, for example with iconv.",
				"statements, --key and --label must be UTF-8 (got %.64q)", text)
		}
	}
	r := &gavelv1.ExecuteTransactionRequest{IdempotencyKey: o.key, Label: o.label,
		Timeout: durationpb.New(o.timeout), Group: o.group}
	if r.IdempotencyKey == "" {
		// A lost answer must neither do it twice nor leave open whether it was done.
		r.IdempotencyKey = "gavel exec " + uuid.NewString()
	}
	for i := range n {
		if strings.TrimSpace(args[2*i+1]) == "" {
			return nil, exit.Usagef("", "statement %d, on %s, is empty", i+1, args[2*i])
		}
		s := &gavelv1.TransactionStatement{Resource: args[2*i], Sql: args[2*i+1]}
		if err := resource.CheckName(s.Resource); err != nil {
			return nil, err
		}
		if i < len(o.expect) && o.expect[i] != -1 {
			s.ExpectRows = &o.expect[i]
		}
		r.Statements = append(r.Statements, s)
	}
	return r, nil
}

func (o *options) run(
	ctx context.Context, io ui.IO, r *gavelv1.ExecuteTransactionRequest,
) error {
	ctx, cancel := context.WithTimeout(ctx, o.timeout+decisionTimeout)
	defer cancel()
	var response *gavelv1.ExecuteTransactionResponse
	err := o.coordinator.Call(ctx, min(o.timeout, connectTimeout),
		func(ctx context.Context, c *remote.Client) (err error) {
			response, err = c.Execute(ctx, r)
			return err
		})
	if err != nil {
		return explainError(err, r)
	}
	if o.format == ui.JSON {
		return ui.WriteProto(io.Out, response)
	}
	return printResults(io, r, response)
}

// printResults prints the rows of each statement, what it did, and the outcome.
func printResults(
	io ui.IO, r *gavelv1.ExecuteTransactionRequest, response *gavelv1.ExecuteTransactionResponse,
) error {
	var done [][]string
	results := response.GetResults()
	for i, s := range results[:min(len(results), len(r.GetStatements()))] {
		if len(s.GetColumns()) > 0 {
			var rows [][]string
			for _, row := range wire.DecodeRows(s.GetRows()) {
				rows = append(rows, formatCells(row))
			}
			ui.WriteTable(io.Out, s.GetColumns(), rows)
			fmt.Fprintln(io.Out)
		}
		done = append(done, []string{fmt.Sprint(i + 1), r.GetStatements()[i].GetResource(),
			fmt.Sprint(s.GetRowsAffected())})
	}
	if len(done) > 0 {
		ui.WriteTable(io.Out, []string{"statement", "resource", "rows"}, done)
	} else {
		fmt.Fprintln(io.Err, "already done by an earlier command with the same --key, whose rows "+
			"are not kept")
	}
	fmt.Fprintln(io.Out,
		strings.TrimSpace("COMMITTED  "+response.GetTransaction().GetTransactionId()))
	if p := response.GetPendingResources(); len(p) > 0 {
		fmt.Fprintf(io.Err, "still to be committed, which happens automatically: %s\n",
			strings.Join(p, ", "))
	}
	return nil
}

func formatCells(row []any) []string {
	out := make([]string, len(row))
	for i, v := range row {
		switch v := v.(type) {
		case nil:
			out[i] = "NULL"
		case []byte:
			out[i] = fmt.Sprintf("\\x%x", v)
		default:
			out[i] = fmt.Sprint(v)
		}
	}
	return out
}
