package tx

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/txref"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/txn"
)

// idHelp explains the argument ID.
const idHelp = `ID is a transaction id or the prepared name of a branch. You can shorten either
to a unique substring, such as the last digits. A substring is matched against the transactions
in gavel tx ls and gavel tx ls --finished. If you pass a substring to rollback, resolve or
forget, the command asks for confirmation. Without a terminal, these commands need the full id.`

// parseRef reads the argument ID.
func parseRef(text string) (txref.Ref, error) {
	ref, err := txref.Parse(text)
	if err != nil {
		return ref, exit.Usagef("gavel tx ls lists the ids.", "%v", err)
	}
	return ref, nil
}

// find returns the transaction that ref names. For a whole id it asks nothing.
func (o *options) find(ctx context.Context, ref txref.Ref) (txn.Result, error) {
	if ref.Part == "" {
		return txn.Result{ID: ref.ID}, nil
	}
	var found []txn.Result
	err := o.call(ctx, func(ctx context.Context, c *remote.Client) (err error) {
		found, err = txref.Find(ctx, c.List, ref)
		return err
	})
	if err != nil {
		return txn.Result{}, err
	}
	return txref.One(ref, found, "that the coordinator remembers", summarize)
}

// findID is find for a command that changes no decision.
func (o *options) findID(ctx context.Context, text string) (txn.ID, error) {
	ref, err := parseRef(text)
	if err != nil {
		return txn.ID{}, err
	}
	found, err := o.find(ctx, ref)
	return found.ID, err
}

// findAndConfirm is find for an act that cannot be undone. A single match does not prove that it
// was meant: ids count up, so their ends repeat within a log and in every other log, and the
// coordinator forgets transactions that have ended. act is a verb for the question.
func (o *options) findAndConfirm(
	ctx context.Context, io ui.IO, ref txref.Ref, act string,
) (txn.ID, error) {
	found, err := o.find(ctx, ref)
	if err != nil || ref.Part == "" {
		return found.ID, err
	}
	match := fmt.Sprintf("%q is a part of\n%s", ref.Part, summarize(found))
	if !io.Terminal || io.In == nil {
		return txn.ID{}, &exit.Error{Code: exit.Usage, What: match, Data: "Nothing was changed.",
			Do: "If you mean this transaction, give its whole id. A part needs a terminal, where " +
				"you are asked."}
	}
	fmt.Fprintf(io.Err, "%s\n%s this transaction? [y/N] ", ui.Wrap(match, io.Columns), act)
	answer, err := readLine(ctx, io)
	if err != nil {
		return txn.ID{}, err
	}
	if answer != "y" && answer != "yes" {
		return txn.ID{}, &exit.Error{Code: exit.Refused, What: "the answer was not yes",
			Data: "Nothing was changed."}
	}
	return found.ID, nil
}

// readLine returns a line of standard input in lower case, and "" at its end. A read of a terminal
// cannot be interrupted, so after Ctrl-C its goroutine ends with the process.
func readLine(ctx context.Context, io ui.IO) (string, error) {
	line := make(chan string, 1)
	go func() {
		lines := bufio.NewScanner(io.In)
		lines.Scan()
		line <- strings.ToLower(strings.TrimSpace(lines.Text()))
	}()
	select {
	case text := <-line:
		return text, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// summarize returns a line by which an operator recognizes a transaction.
func summarize(r txn.Result) string {
	return ui.SanitizeLine(joinFields(r.ID.String(), r.State.String(), formatAge(r.Age), r.Label,
		formatBranches(r)))
}
