package commands_test

import (
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/txn"
)

// runInTerminal runs a command line in a terminal of 80 columns, at which the user types this.
func runInTerminal(t *testing.T, typed string, args ...string) clitest.Result {
	t.Helper()
	var out, errs strings.Builder
	code := cli.Run(t.Context(), ui.IO{Out: &out, Err: &errs, In: strings.NewReader(typed),
		Terminal: true, Columns: 80, Getenv: func(string) string { return "" }, Now: time.Now},
		args)
	return clitest.Result{Code: code, Out: out.String(), Err: errs.String()}
}

func TestShowTakesAPartOrAPreparedName(t *testing.T) {
	t.Parallel()
	twin := txn.Result{ID: id(0x10002), State: txn.StateActive, Label: "twin"}
	at := serveFake(t, &fakeAdmin{all: append(transactions(), twin)})
	for _, text := range []string{"00002", txn.NameOf(id(2), 2).String(),
		txn.NameOf(id(2), 1).XID()} {
		clitest.Run(t, "tx", "show", at, text).Want(t, exit.OK, "transfer  "+id(2).String())
	}
	clitest.Run(t, "tx", "show", at, "0002").Want(t, exit.Usage, "a part of 2 transactions",
		id(2).String()+"  COMMITTING  3m12s  transfer", twin.ID.String()+"  ACTIVE")
	clitest.Run(t, "tx", "show", at, "ffff").Want(t, exit.Failure, "that the coordinator remembers")
	clitest.Run(t, "tx", "resolve", at, "00002", "--abort", "--dry-run").
		Want(t, exit.OK, "gavel tx resolve "+id(2).String())
}

// TestActOnAPartNeedsAYes: the only match may not be the transaction that was meant.
func TestActOnAPartNeedsAYes(t *testing.T) {
	t.Parallel()
	for _, act := range []string{"rollback", "forget", "resolve --abort --etag e1"} {
		f := &fakeAdmin{all: transactions(), left: 1}
		hasActed := func() bool {
			return f.rolledBack != "" || f.forgotten.ID == id(1) || len(f.orders) > 0
		}
		args := append(strings.Fields("tx "+act+" 0001 --reason why"), serveFake(t, f))
		match := id(1).String() + "  ACTIVE  1.5s  import"
		clitest.Run(t, args...).Want(t, exit.Usage, match, "give its whole id")
		for _, typed := range []string{"", "\n", "no\n", "yet\n"} {
			runInTerminal(t, typed, args...).Want(t, exit.Refused, match, "Nothing was changed.")
		}
		if hasActed() {
			t.Fatalf("%s without a yes", act)
		}
		runInTerminal(t, "Y\r\n", args...).Want(t, exit.OK, match, "this transaction? [y/N] ")
		if !hasActed() {
			t.Errorf("no %s after a yes", act)
		}
	}
}

// TestLinesFitEightyColumns: the terminal breaks none, and no id or name is lost or divided.
func TestLinesFitEightyColumns(t *testing.T) {
	t.Parallel()
	all := transactions()
	all[1].Label = strings.Repeat("a long label ", 5)
	all[1].Branches[0].Resource = strings.Repeat("r", 32)
	at := serveFake(t, &fakeAdmin{all: all})
	commands := [][]string{{"tx", "ls", at}, {"tx", "ls", "--finished", at}, {"tx", "tail", at}}
	for _, r := range all {
		commands = append(commands, []string{"tx", "show", at, r.ID.String()})
	}
	ids := regexp.MustCompile(`[0-9a-f-]{36}|gavel1\.[0-9a-z.]{28}`)
	for _, args := range commands {
		narrow, wide := runInTerminal(t, "", args...).Out, clitest.Run(t, args...).Out
		for line := range strings.SplitSeq(narrow, "\n") {
			if utf8.RuneCountInString(line) > 80 {
				t.Errorf("%v: too wide: %s", args, line)
			}
		}
		got, want := ids.FindAllString(narrow, -1), ids.FindAllString(wide, -1)
		if len(want) == 0 || strings.Join(got, " ") != strings.Join(want, " ") {
			t.Errorf("%v has the ids %v, want %v", args, got, want)
		}
	}
}
