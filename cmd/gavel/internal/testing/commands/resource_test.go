package commands_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// fakeResources is a coordinator that writes down what it is asked to do.
type fakeResources struct {
	server.Coordinator
	server.Operated
	asked []string
	err   error
	// loses: the answer to the next act is lost.
	loses bool
}

// answer is the error of an act.
func (f *fakeResources) answer() error {
	if f.loses {
		f.loses = false
		return txn.ErrUnknown
	}
	return f.err
}

func (f *fakeResources) Resources(context.Context) ([]coordinator.ResourceStatus, error) {
	return []coordinator.ResourceStatus{
		{Name: "bank_a", Kind: "postgres", Up: true, Used: 51, Limit: 64, Peak: 57, InDoubt: 3,
			Oldest: 90 * time.Second, Pending: 2},
		{Name: "bank_b", Kind: "kv", Up: true, Mode: txn.ResourceDraining},
		{Name: "bank_c", Err: errors.New("connection refused"), Mode: txn.ResourceDraining},
		{Name: "bank_e", Up: true, Loss: "a failover has lost some"},
		{Name: "bank_d", Mode: txn.ResourcePaused}}, f.err
}

func (f *fakeResources) SetResourceMode(_ context.Context, name string,
	mode txn.ResourceMode) error {
	f.asked = append(f.asked, name+" "+mode.String())
	return f.answer()
}

func (f *fakeResources) OpenResource(_ context.Context, name string) error {
	f.asked = append(f.asked, "add "+name)
	return f.answer()
}

func (f *fakeResources) RemoveResource(_ context.Context, name string) error {
	f.asked = append(f.asked, "rm "+name)
	return f.answer()
}

func (f *fakeResources) AcknowledgeLoss(ctx context.Context, name string) error {
	by, _ := txn.OperatorOf(ctx)
	f.asked = append(f.asked, "acknowledge "+name+": "+by.Reason)
	return f.answer()
}

func TestResources(t *testing.T) {
	t.Parallel()
	f := &fakeResources{}
	at := serveFake(t, f)
	clitest.Run(t, "resource", "ls", at).Want(t, exit.OK, "51/64", "57", "1m30s", "draining",
		"down", "connection refused", "paused", "a failover has lost some")
	clitest.Run(t, "resource", "ls", at, "-o", "json").Want(t, exit.OK,
		`"RESOURCE_MODE_PAUSED"`)
	for _, c := range [][2]string{{"drain", "draining"}, {"pause", "paused"}, {"resume", "normal"},
		{"rm", "removed"}} {
		clitest.Run(t, "resource", c[0], at, "bank_a").Want(t, exit.OK, "bank_a: "+c[1]+
			". It holds until the coordinator")
	}
	clitest.Run(t, "resource", "add", at, "bank_c").Want(t, exit.OK, "bank_c: added")
	clitest.Run(t, "resource", "acknowledge", at, "bank_e", "--reason", "booked").
		Want(t, exit.OK, "bank_e: closed: a failover has lost some")
	want := []string{"bank_a draining", "bank_a paused", "bank_a normal", "rm bank_a",
		"add bank_c", "acknowledge bank_e: booked"}
	if !slices.Equal(f.asked, want) {
		t.Errorf("asked %q", f.asked)
	}
	f.err = txn.Refusef(txn.ReasonNoResource, "resource", "no resource")
	clitest.Run(t, "resource", "drain", at, "bank_x").Want(t, exit.Refused, "no resource")
	clitest.Run(t, "resource", "ls", at).Want(t, exit.Refused)
	clitest.Run(t, "resource", "add", at, "bank_c").Want(t, exit.Refused)
	clitest.Run(t, "resource", "ls", "--coordinator", testmain.RefusingAddr(t), "--timeout",
		"50ms").
		Want(t, exit.Unreachable)
}

// TestLostAnswerAboutAResourceIsNotCalledNoChange: the refusal of a later attempt says nothing
// about the first.
func TestLostAnswerAboutAResourceIsNotCalledNoChange(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"add", "drain", "rm"} {
		at := serveFake(t, &fakeResources{loses: true, err: txn.Refusef(txn.ReasonNoResource, "",
			"so it is")})
		args := []string{"resource", command, at, "--timeout", "1m", "bank_a"}
		clitest.Run(t, args...).Want(t, exit.Refused, "data:  The request may have taken effect")
		clitest.Run(t, args...).Want(t, exit.Refused, "data:  Nothing was changed.")
	}
}

func TestResourceWithBranchesIsRefused(t *testing.T) {
	t.Parallel()
	at := serveFake(t, &fakeResources{err: txn.Refusef(txn.ReasonNotReady, "name",
		"resource a has branches")})
	clitest.WantAtTimeout(t, []string{"resource", "rm", "a", at, "--timeout"}, exit.Refused,
		"error: resource a has branches", "gavel tx ls --resource a")
}
