//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// recoverAnswer is the contract of -o json, as a script would read it.
type recoverAnswer struct {
	Running  bool `json:"coordinator_running"`
	Copy     bool `json:"copy"`
	Applied  bool `json:"applied"`
	Branches []struct {
		Resource    string `json:"resource"`
		Transaction string `json:"transaction_id"`
		Name        string `json:"prepared_name"`
		Verdict     string `json:"verdict"`
		Label       string `json:"label"`
	} `json:"branches"`
	Done        []struct{ Verdict string } `json:"done"`
	Unreachable []string                   `json:"unreachable"`
	NotNamed    []string                   `json:"not_named"`
}

func readAnswer(t *testing.T, r clitest.Result) recoverAnswer {
	t.Helper()
	var a recoverAnswer
	if err := json.Unmarshal([]byte(r.Out), &a); err != nil {
		t.Fatalf("%v in %s", err, r.Out)
	}
	return a
}

func recoverArgs(c clitest.Crash, more ...string) []string {
	return slices.Concat([]string{"recover", "--data", c.Log}, c.Resources(), more)
}

// TestThePlanIsRight: the decided one is to be committed, the other one to be rolled back, in both
// stores; and looking changes nothing.
func TestThePlanIsRight(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	for range 2 {
		r := clitest.Run(t, recoverArgs(c, "-o", "json")...).Want(t, exit.Failure)
		verdicts := map[string]int{}
		for _, b := range readAnswer(t, r).Branches {
			verdicts[b.Transaction+" "+b.Verdict+" "+b.Label]++
		}
		want := c.Decided.String() + " commit @A"
		if len(verdicts) != 2 || verdicts[want] != 2 ||
			verdicts[c.Undecided.String()+" roll back @E"] != 2 {
			t.Errorf("the plan is %v", verdicts)
		}
	}
	clitest.Run(t, recoverArgs(c)...).Want(t, exit.Failure, "PREPARED NAME",
		"VERDICT", "BECAUSE",
		txn.NameOf(c.Decided, 1).String(), "the log has a commit decision", "presumed abort",
		"Run this again with --apply")
}

// TestApplyDoesIt: afterwards the decided one is in both stores, the other one in none, and nothing
// is left.
func TestApplyDoesIt(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	r := clitest.Run(t, recoverArgs(c, "--apply", "-o", "json")...).Want(t, exit.OK)
	if a := readAnswer(t, r); !a.Applied || len(a.Branches) != 0 {
		t.Errorf("the answer is %+v", a)
	}
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}
	if got := c.Has(t, "undecided"); got != [2]bool{} {
		t.Errorf("the undecided transaction is in %v", got)
	}
	clitest.Run(t, recoverArgs(c)...).Want(t, exit.OK, "Nothing is in doubt.")
	clitest.Run(t, recoverArgs(c, "--apply")...).Want(t, exit.OK, "0 finished, 0 branches remain.")
}

// TestApplyTellsWhatItDoes: the plan first, then what was done, and the journal beside it.
func TestApplyTellsWhatItDoes(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	r := clitest.Run(t, recoverArgs(c, "--apply")...).Want(t, exit.OK, "0 branches remain.")
	if !strings.Contains(r.Err, "coordinator opened") {
		t.Errorf("the journal is not on stderr: %s", r.Err)
	}
}

// TestALivingCoordinatorIsLeftAlone: --apply is refused and names the holder; looking is not, and
// presumes nothing aborted.
func TestALivingCoordinatorIsLeftAlone(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	co, err := coordinator.Open(t.Context(), coordinator.Config{Dir: c.Log,
		SegmentSize: clitest.SegmentSize, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer co.Close()
	clitest.Run(t, recoverArgs(c, "--apply")...).Want(t, exit.Refused, "is in use by process")
	r := clitest.Run(t, recoverArgs(c, "-o", "json")...).Want(t, exit.Failure)
	a := readAnswer(t, r)
	if !a.Running {
		t.Error("the coordinator is not noticed")
	}
	for _, b := range a.Branches {
		if b.Transaction == c.Undecided.String() && b.Verdict != "leave" {
			t.Errorf("what may be running has the verdict %q", b.Verdict)
		}
	}
}

// TestACopyIsForLooking: what a copy does not know proves nothing.
func TestACopyIsForLooking(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	c.Log = clitest.Copy(t, c.Log)
	clitest.Run(t, recoverArgs(c, "--apply")...).Want(t, exit.Refused, "is a copy of a log",
		"gavel log adopt "+c.Log)
	r := clitest.Run(t, recoverArgs(c, "-o", "json")...).Want(t, exit.Failure)
	a := readAnswer(t, r)
	if !a.Copy || a.Running {
		t.Errorf("the answer is %+v", a)
	}
	for _, b := range a.Branches {
		if b.Transaction == c.Undecided.String() && b.Verdict != "leave" {
			t.Errorf("what the copy does not know has the verdict %q", b.Verdict)
		}
	}
	clitest.Run(t, recoverArgs(c)...).Want(t, exit.Failure, "so --apply is refused",
		"the original may have one")
}

// TestAResourceThatCannotBeAsked: its branches stay, and the exit code says so.
func TestAResourceThatCannotBeAsked(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	args := []string{"recover", "--data", c.Log,
		"--resource", clitest.Names[0] + "=grpc://" + testmain.RefusingAddr(t),
		"--resource", clitest.Names[1] + "=kv:" + c.Stores[1]}
	r := clitest.WantAtTimeout(t, append(args, "-o", "json", "--timeout"), exit.Unreachable,
		clitest.Names[0], "stay prepared", c.Undecided.String())
	if a := readAnswer(t, r); len(a.Unreachable) != 1 || len(a.Branches) != 2 {
		t.Errorf("the answer is %+v", a)
	}
}

// TestInterruptedApplyMayHaveActed: a newer epoch starts while recovery waits for a resource.
func TestInterruptedApplyMayHaveActed(t *testing.T) {
	t.Parallel()
	c, dir := clitest.MakeCrash(t), t.TempDir()
	info, err := txlog.Stat(vfs.OS(), c.Log)
	if err != nil {
		t.Fatal(err)
	}
	result := make(chan clitest.Result, 1)
	go func() {
		result <- clitest.Run(t, "recover", "--data", c.Log, "--apply", "--witness", dir,
			"--timeout", "1m", "--resource", clitest.Names[0]+"=grpc://"+testmain.RefusingAddr(t),
			"--resource", clitest.Names[1]+"=kv:"+c.Stores[1])
	}()
	newer := txn.Fence{Log: info.ID, Epoch: info.Epoch + 9, LSN: 1 << 40}
	clitest.Eventually(t, "recovery has ended", func() bool {
		if state, _, err := coordinator.ReadState(vfs.OS(), c.Log); err == nil &&
			state.Epoch > info.Epoch && len(state.AuditEntries()) > 0 {
			// A write of the recovery's own may replace this one, so it is repeated.
			_ = witness.In(dir).Hello(t.Context(), newer)
		}
		return len(result) > 0
	})
	if r := <-result; r.Code == exit.OK || !strings.Contains(r.Err, "may have finished branches") {
		t.Errorf("%+v", r)
	}
}

// TestAResourceThatIsNotNamed: an open decision waits for it, so that something is left.
func TestAResourceThatIsNotNamed(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	clitest.Run(t, "recover", "--data", c.Log, "--resource", c.Resources()[1], "--apply").
		Want(t, exit.Failure, "bank_b has unfinished decisions", "2 finished, 0 branches remain")
	r := clitest.Run(t, "recover", "--data", c.Log, "--resource", c.Resources()[1], "-o", "json").
		Want(t, exit.Failure)
	if a := readAnswer(t, r); !slices.Equal(a.NotNamed, []string{"bank_b"}) {
		t.Errorf("the answer is %+v", a)
	}
}

// TestAPersonIsNeeded: a branch that is gone without a trace is nothing that --apply can finish.
func TestAPersonIsNeeded(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	c.Stores[1] = filepath.Join(t.TempDir(), "another")
	store, err := kv.Open(kv.Config{Dir: c.Stores[1]})
	if err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	r := clitest.Run(t, recoverArgs(c, "-o", "json")...).Want(t, exit.Failure, "@T")
	if a := readAnswer(t, r); len(a.Branches) == 0 {
		t.Errorf("the answer is %+v", a)
	}
	out := clitest.Run(t, recoverArgs(c)...).Want(t, exit.Failure, "@T: Check the URL",
		"--accept-identity bank_b.").Out
	if !regexp.MustCompile(`gavel tx resolve [0-9a-f-]{36} --commit`).MatchString(out) {
		t.Errorf("the command has no id: %s", out)
	}
	var applied clitest.Result
	testmain.StageExpiry(t, time.Second, func(limit time.Duration) bool {
		fresh := clitest.MakeCrash(t)
		fresh.Stores[1] = clitest.Copy(t, c.Stores[1])
		applied = clitest.Run(t, recoverArgs(fresh, "--apply", "--timeout", limit.String())...)
		return strings.Contains(applied.Out, "2 finished")
	})
	applied.Want(t, exit.Failure, "2 finished, 1 branch remains",
		"waits for  bank_b: its address leads to ", "The time limit ended")
}

// TestApplyFailsIfAnotherLogBlocksIt: a script must not continue after it has named the wrong log.
func TestApplyFailsIfAnotherLogBlocksIt(t *testing.T) {
	t.Parallel()
	var applied clitest.Result
	testmain.StageExpiry(t, time.Second, func(limit time.Duration) bool {
		c := clitest.MakeCrash(t)
		c.Log = clitest.Log(t)
		applied = clitest.Run(t, recoverArgs(c, "--apply", "--timeout", limit.String())...)
		return strings.Contains(applied.Out, "--accept-foreign")
	})
	applied.Want(t, exit.Failure, "0 finished", "The time limit ended")
}

// TestWhatIsMissing: the command line is checked before anything is opened.
func TestWhatIsMissing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, args := range [][]string{
		{"recover"}, {"recover", "--data", dir}, {"recover", "--resource", "a=kv:" + dir},
		{"recover", "--data", dir, "--resource", "a"},
		{"recover", "--data", dir, "--resource", "a=ftp://x"},
		{"recover", "--data", dir, "--resource", "a=kv:" + dir, "--timeout", "0s"},
	} {
		clitest.Run(t, args...).Want(t, exit.Usage)
	}
	clitest.Run(t, "recover", "--data", dir, "--resource", "a=kv:"+dir).
		Want(t, exit.Refused, "gavel log init "+dir)
}

// TestUndecidedBranchesOfAnAdoptedLog: they are named, with the command that ends them.
func TestUndecidedBranchesOfAnAdoptedLog(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	copied := clitest.Copy(t, c.Log)
	clitest.Run(t, "log", "adopt", copied).Want(t, exit.OK, "gavel recover --data "+copied)
	old := txn.NameOf(c.Undecided, 1).Log.String()
	c.Log = copied
	clitest.Run(t, recoverArgs(c)...).
		Want(t, exit.Failure, "branches of log "+old+", which this one "+
			"has replaced: 2.", "--data "+copied+" --apply --roll-back "+old)
	clitest.Run(t, recoverArgs(c, "--apply")...).Want(t, exit.Failure, "2 branches remain")
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}
	s := clitest.Start(t, append([]string{"coordinator", "--data", copied}, c.Resources()...)...)
	var said string
	clitest.Eventually(t, "the branches are listed", func() bool {
		said = clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC).Want(t, exit.OK).Err
		return strings.Contains(said,
			"bank_b: prepared branches of an adopted log without a decision: 1.")
	})
	clitest.Paste(t, said, "gavel tx resolve").Want(t, exit.OK, c.Undecided.String())
	s.Stop(t)
	clitest.Run(t, recoverArgs(c, "--apply", "--roll-back", "0")...).Want(t, exit.Usage, old)
	clitest.Run(t, recoverArgs(c, "--apply", "--roll-back", old)...).Want(t, exit.OK, "2 finished")
	clitest.Run(t, recoverArgs(c)...).Want(t, exit.OK, "Nothing is in doubt.")
	if got := c.Has(t, "undecided"); got != [2]bool{} {
		t.Errorf("the undecided transaction is in %v", got)
	}
}

// applyInVain runs a recovery that can finish nothing, with a time limit that ends after it has
// opened the log.
func applyInVain(t *testing.T, run func(flags ...string) clitest.Result) (r clitest.Result) {
	t.Helper()
	testmain.StageExpiry(t, time.Second, func(limit time.Duration) bool {
		r = run("--apply", "--timeout", limit.String())
		return strings.Contains(r.Out, " finished, ")
	})
	return r
}

// TestTheLostLogHadLaterEpochs: the stores remember an epoch that the adopted backup does not have.
// They refuse until an operator says that the log is gone.
func TestTheLostLogHadLaterEpochs(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	backup := clitest.Copy(t, c.Log)
	old := txn.NameOf(c.Undecided, 1).Log.String()
	clitest.Run(t, "recover", "--data", c.Log, "--apply", "--resource", "x=kv:"+t.TempDir())
	clitest.Run(t, recoverArgs(c)...).Want(t, exit.Failure, "Nothing was changed.")
	clitest.Run(t, "log", "adopt", backup).Want(t, exit.OK)
	c.Log = backup
	applyInVain(t, func(flags ...string) clitest.Result {
		return clitest.Run(t, recoverArgs(c, flags...)...)
	}).Want(t, exit.Failure, "4 branches remain", "--roll-back "+old)
	clitest.Run(t, recoverArgs(c, "--apply", "--roll-back", old)...).Want(t, exit.OK,
		"0 branches remain")
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}
}

// TestOneTransactionOfALostLog: the commands that list it name its id, and gavel tx resolve ends
// it, although the stores remember later epochs than the new log can know of.
func TestOneTransactionOfALostLog(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	clitest.Run(t, "recover", "--data", c.Log, "--apply", "--resource", "x=kv:"+t.TempDir())
	clitest.Run(t, recoverArgs(c)...).Want(t, exit.Failure, "Nothing was changed.")
	lost := txn.NameOf(c.Decided, 1)
	c.Log = filepath.Join(t.TempDir(), "new")
	clitest.Run(t, "log", "init", "--replaces", lost.Log.String(), c.Log).Want(t, exit.OK)
	clitest.Run(t, recoverArgs(c)...).Want(t, exit.Failure, c.Decided.String()+" at bank_a, bank_b")
	s := clitest.Start(t, append([]string{"coordinator", "--data", c.Log}, c.Resources()...)...)
	clitest.Eventually(t, "its ids are listed", func() bool {
		said := clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC).Want(t, exit.OK).Err
		return strings.Count(said, "ends them: "+c.Decided.String()) == 2
	})
	order := []string{"tx", "resolve", lost.String(), "--commit", "--coordinator", s.GRPC}
	shown := clitest.Run(t, append(order, "--dry-run")...).Want(t, exit.OK, "COMMIT ").Out
	_, etag, _ := strings.Cut(shown, "--etag ")
	clitest.Run(t, append(order, "--etag", etag[:16], "--reason", "the client says so")...).
		Want(t, exit.OK, "done: each branch has ended")
	s.Stop(t)
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}
}
