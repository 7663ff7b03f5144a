package coordinator

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// TestFirstBeginWaitsForDatabase: an application that starts together with its databases gets its
// first transaction as soon as they are there.
func TestFirstBeginWaitsForDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.dbs["b"].set(func(d *fakeDB) { d.down = true })
		c, err := Open(t.Context(), w.config())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		go func() {
			time.Sleep(5 * time.Second)
			w.dbs["b"].set(func(d *fakeDB) { d.down = false })
		}()
		both := txn.BeginRequest{Resources: []string{"a", "b"}}
		begun, err := c.Begin(t.Context(), both)
		if err != nil || len(begun.Branches) != 2 {
			t.Errorf("%+v, %v", begun, err)
		}
	})
}

// TestFirstBeginSaysWhatIsInTheWay: a caller with a deadline gets the reason, and not its deadline.
func TestFirstBeginSaysWhatIsInTheWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.dbs["b"].set(func(d *fakeDB) { d.down = true })
		c, err := Open(t.Context(), w.config())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		both := txn.BeginRequest{Resources: []string{"a", "b"}}
		_, err = c.Begin(ctx, both)
		if txn.ReasonOf(err) != txn.ReasonNotReady ||
			!strings.Contains(err.Error(), errDown.Error()) {
			t.Errorf("error %v", err)
		}
		// One that goes away leaves nothing behind.
		gone, leave := context.WithCancel(t.Context())
		go func() {
			time.Sleep(time.Second)
			leave()
		}()
		if _, err = c.Begin(gone, both); !errors.Is(err, txn.ErrUnknown) {
			t.Errorf("error %v", err)
		}
		w.dbs["b"].set(func(d *fakeDB) { d.down = false })
		rest()
		if n, err := c.Active(t.Context()); n != 0 || err != nil {
			t.Errorf("%d transactions run, %v", n, err)
		}
	})
}

// TestNotConfigured: a refusal has the names that there are, and the one that may have been meant.
func TestNotConfigured(t *testing.T) {
	c := &Coordinator{}
	for _, name := range []string{"bank_a", "bank_b"} {
		c.registry.list = append(c.registry.list, Resource{Name: name})
	}
	for name, want := range map[string]string{
		"bnak_b": `resource "bnak_b" is not configured (did you mean "bank_b"?); ` +
			`the coordinator has bank_a, bank_b`,
		"orders": `resource "orders" is not configured; the coordinator has bank_a, bank_b`,
	} {
		err := c.checkConfigured(t.Context(), []string{name})
		if txn.ReasonOf(err) != txn.ReasonNoResource || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	for range maxNamesInError {
		c.registry.list = append(c.registry.list, Resource{Name: "more"})
	}
	err := c.checkConfigured(t.Context(), []string{"orders"})
	if !strings.Contains(err.Error(), "more, and 2 more;") {
		t.Errorf("error %v", err)
	}
	if c.registry.list = nil; c.checkConfigured(t.Context(), []string{"orders"}) == nil {
		t.Error("it takes a resource without having any")
	}
}

func TestNotConfiguredNamesOnlyPermittedResources(t *testing.T) {
	c := &Coordinator{}
	c.registry.list = []Resource{{Name: "bank_a"}, {Name: "vault"}}
	ctx := WithCaller(t.Context(), Caller{Name: "shop",
		MayUse: func(resource string) bool { return resource == "bank_a" }})
	const want = `resource "vaul" is not configured; the coordinator has bank_a;`
	if err := c.checkConfigured(ctx, []string{"vaul"}); !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
}
