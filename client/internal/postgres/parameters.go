package postgres

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
)

// BindParameters returns the text and the parameters that pgx sends. pgx takes its options, such as
// pgx.NamedArgs, from the first arguments.
func (s *Session) BindParameters(
	ctx context.Context, text string, args []any,
) (string, []any, error) {
	var rewriter pgx.QueryRewriter
	for ; len(args) > 0; args = args[1:] {
		switch option := args[0].(type) {
		case pgx.QueryRewriter:
			rewriter = option
			continue
		case pgx.QueryExecMode, pgx.QueryResultFormats, pgx.QueryResultFormatsByOID:
			continue
		}
		break
	}
	parameters := make([]any, len(args))
	for i, arg := range args {
		parameters[i] = arg
		if named, ok := arg.(sql.NamedArg); ok {
			parameters[i] = named.Value // pgx ignores the name.
		}
	}
	if rewriter == nil {
		return text, parameters, nil
	}
	return rewriter.RewriteQuery(ctx, s.Pgx, text, parameters)
}
