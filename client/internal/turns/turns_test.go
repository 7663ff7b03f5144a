package turns

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func needsAll(Turn) bool { return true }

// newRequest returns a request of the named goroutine.
func newRequest(goroutine string, chain ...*Holder) *Request {
	return &Request{Chain: chain, Code: "statement of " + goroutine, goroutine: goroutine}
}

func findWait(t *testing.T, table *Table, r *Request) *Wait {
	t.Helper()
	wait, err := table.Find(r, needsAll)
	if err != nil || wait == nil {
		t.Fatalf("%s need not wait: %v", r.Code, err)
	}
	return wait
}

func TestWaitFailsOnlyIfTheHolderIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, holder := &Table{}, NewHolder()
		first := newRequest("a", holder)
		table.Take(first, holder, Turn{Kind: Rows})
		wait := findWait(t, table, newRequest("b"))
		err := wait.Await(t.Context())
		if err == nil || !strings.Contains(err.Error(), "of a") ||
			!strings.Contains(err.Error(), "of b") {
			t.Errorf("the error must name both statements: %v", err)
		}
		first.AddRunning(1)
		time.AfterFunc(3*IdleLimit, holder.End)
		if err := wait.Await(t.Context()); err != nil {
			t.Error(err)
		}
		if wait, err := table.Find(newRequest("b"), needsAll); wait != nil || err != nil {
			t.Errorf("the turn has outlived its holder: %v", err)
		}
	})
}

func TestEndOfAHolderWakesOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, holder := &Table{}, NewHolder()
		table.Take(newRequest("a", holder), holder, Turn{Kind: Rows})
		woken := make(chan *Request, 3)
		requests := []*Request{newRequest("b"), newRequest("c"), newRequest("d")}
		for _, r := range requests {
			wait := findWait(t, table, r)
			go func() {
				if err := wait.Await(t.Context()); err != nil {
					t.Error(err)
				}
				woken <- r
			}()
			synctest.Wait()
		}
		holder.End()
		for _, r := range requests {
			if synctest.Wait(); len(woken) != 1 || <-woken != r {
				t.Errorf("%s is not the only one to continue", r.Code)
			}
			r.LeaveQueue()
		}
	})
}

func TestNestedWorkPasses(t *testing.T) {
	table := &Table{}
	ctx, outer := Nest(t.Context())
	table.Take(newRequest("a", outer), outer, Turn{Kind: Rows})
	childCtx, child := Nest(ctx)
	request := newRequest("b", ListBlocks(childCtx)...)
	if wait, err := table.Find(request, needsAll); wait != nil || err != nil {
		t.Fatalf("a nested block must pass: %v", err)
	}
	table.Take(request, child, Turn{Kind: Rows})
	siblingCtx, _ := Nest(ctx)
	findWait(t, table, newRequest("c", ListBlocks(siblingCtx)...))
	if blocks := ListBlocks(Detach(ctx)); blocks != nil {
		t.Errorf("a detached context has %d blocks", len(blocks))
	}
}

func TestHolderMustStayInTheGoroutineThatHasPassed(t *testing.T) {
	table, holder := &Table{}, NewHolder()
	table.Take(newRequest("a", holder), holder, Turn{Kind: Rows})
	requests := []*Request{newRequest("b", holder), newRequest("a"), newRequest("a", holder)}
	for _, r := range requests {
		if wait, err := table.Find(r, needsAll); wait != nil || err != nil {
			t.Fatalf("%s must pass: %v", r.Code, err)
		}
	}
	if _, err := table.Find(newRequest("b", holder), needsAll); err == nil {
		t.Error("another goroutine has continued a helper whose locks were ignored")
	}
}

func TestLapsedClaimRefusesOnlyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, holder := &Table{}, NewHolder()
		own := newRequest("a", holder)
		table.Take(own, holder, Turn{Claim, "acct"})
		if err := findWait(t, table, newRequest("b")).Await(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, reads := range []bool{false, true} {
			err := table.CheckClaims(own, func(string) (bool, bool) { return true, reads })
			if (err != nil) != reads {
				t.Errorf("reads is %t, and the error %v", reads, err)
			}
		}
	})
}

func TestGoroutinesHaveDifferentNumbers(t *testing.T) {
	other := make(chan string)
	go func() { other <- findGoroutine() }()
	if own := findGoroutine(); own == <-other || own != new(Request).Goroutine() {
		t.Errorf("%q does not identify this goroutine", own)
	}
}
