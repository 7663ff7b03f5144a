//go:build integration || soak

package system

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// mark is in every text of the table. It is in no name of an element, an attribute or a label.
const mark = "probe"

// nasty is a text that some reader would take for more than text.
type nasty struct{ name, text string }

func nastyTexts() []nasty {
	return []nasty{
		{"script", `<script src="//probe.example/x.js"></script><probe><img onerror=probe()>`},
		{"attribute", `" onclick="probe()" probe="'><a href='javascript:probe()`},
		{"formula", `=HYPERLINK("http://probe.example","a")`},
		{"escapes", "\x1b[2J\x1b]0;probe\x07\u009b2J\x00\x7f"},
		{"escaped escapes", `\x1b[2J\x1b]0;probe`},
		{"directions", "probe\u202eeborp\u2066\u200f\u200b"},
		{"lines", "probe\n00:00:00 ERR forged\r\n{\"msg\":\"forged\"}\n[+]forged\u2028forged"},
		{"series", `probe"} 1` + "\n" + `gavel_probe{x="`},
		{"shell", `'; probe; $(probe) ` + "`probe`" + ` "$HOME" \ ' && ~ #`},
		{"flag", "--probe"},
	}
}

// printable reports whether clients may use the text where operators read it.
func (n nasty) printable() bool {
	return !strings.ContainsFunc(n.text, func(r rune) bool { return !txn.IsPrintable(r) })
}

// oddResourceNames are those that a settings file may give to resources, however odd.
func oddResourceNames() []string {
	return []string{"-h", "--", "..", "a.b-c_d", "NULL", "0", "--all", "-1", "e.x", "Z"}
}

// startWithHostileResources starts a coordinator with a database and a resource for each text. It
// returns an operator's client.
func startWithHostileResources(
	t *testing.T, terminal bool, more ...string,
) (_ *tlsClient, resources []*hostileResource) {
	t.Helper()
	r := newRig(t, rig.DatabaseConfig{Name: "db", Socket: true})
	s := &tlsServer{authority: newAuthority(t)}
	operator := s.authority.issue(t, "operator")
	args := slices.Concat([]string{"coordinator", "--data", r.Log, "--sweep", "50ms",
		"--drain", "10ms", "--execute", "db=" + r.Databases[0].FlagURL(rig.AppRole)},
		listResourceFlags(r), formatTLSFlags(operator), more)
	for i, n := range nastyTexts() {
		h := serveHostile(t, oddResourceNames()[i], n.text, i+1, operator)
		resources = append(resources, h)
		args = append(args, "--resource", h.name+"=grpc://"+h.addr)
	}
	s.process = startServer(t, terminal, nil, args...)
	return s.connect(t, operator), resources
}

// formatFailingSQL is a statement whose error is a text. PostgreSQL has no character 0.
func formatFailingSQL(text string) string {
	return fmt.Sprintf("DO $do$ BEGIN RAISE EXCEPTION USING MESSAGE = "+
		"convert_from(decode('%x', 'hex'), 'UTF8'); END $do$", strings.ReplaceAll(text, "\x00", ""))
}

// sendTexts runs a transaction of each kind with every text, and returns their ids.
func (s *tlsServer) sendTexts(t *testing.T, resources []*hostileResource) (ids []txn.ID) {
	t.Helper()
	for i, n := range nastyTexts() {
		h := resources[i]
		c, err := remote.Dial(s.grpc, remote.WithTLS(s.authority.issue(t, n.text)))
		must(t, err)
		defer c.Close()
		commitAt(t, c, h, refusing, txn.OutcomeRolledBack)
		commitAt(t, c, h, stuck, txn.OutcomeCommitted)
		repair(t, c, n, commitAt(t, c, h, contrary, txn.OutcomeCommitted))

		id := beginAt(t, c, h, txn.BeginRequest{Key: n.text})
		if r, err := c.Rollback(t.Context(), id, n.text); err != nil ||
			r.Outcome != txn.OutcomeRolledBack {
			t.Fatalf("%s: %+v, %v", n.name, r, err)
		}
		r := txn.BeginRequest{Label: n.text}
		if n.printable() {
			beginAt(t, c, h, r)
		} else if _, err := c.Begin(t.Context(), r); txn.ReasonOf(err) != txn.ReasonInvalid {
			t.Errorf("%s as a label: %v", n.name, err)
		}
		h.fall()
		ids = append(ids, h.transactions...)
	}
	return ids
}

func beginAt(t *testing.T, c *remote.Client, h *hostileResource, r txn.BeginRequest) txn.ID {
	t.Helper()
	r.Resources = []string{h.name}
	var id txn.ID
	// A resource takes a moment until it is registered.
	testmain.Await(t, "resource "+h.name+" is registered", func() bool {
		b, err := c.Begin(t.Context(), r)
		if err != nil && txn.ReasonOf(err) != txn.ReasonNotReady {
			t.Fatalf("%s: %v", h.name, err)
		}
		id = b.ID
		return err == nil
	})
	h.transactions = append(h.transactions, id)
	return id
}

// commitAt requests the commit of a transaction whose branch has this behavior.
func commitAt(
	t *testing.T, c *remote.Client, h *hostileResource, r branchBehavior, want txn.Outcome,
) txn.ID {
	t.Helper()
	id := beginAt(t, c, h, txn.BeginRequest{})
	h.play(id, r)
	got, err := c.Commit(t.Context(), txn.CommitRequest{ID: id, Ack: txn.AckDecided})
	if err != nil || got.Outcome != want && !got.Outcome.IsHeuristic() {
		t.Fatalf("%s: %+v, %v", h.name, got, err)
	}
	return id
}

// repair closes a heuristic transaction, with a text as the operator's name and as the reason. One
// that operators could not read is refused.
func repair(t *testing.T, c *remote.Client, n nasty, id txn.ID) {
	t.Helper()
	testmain.Await(t, "the transaction is heuristic", func() bool {
		r, err := c.Outcome(t.Context(), id)
		return err == nil && r.State == txn.StateHeuristic
	})
	_, err := c.Forget(t.Context(), txn.ForgetRequest{ID: id, Principal: n.text, Reason: n.text})
	if n.printable() != (err == nil) || err != nil && txn.ReasonOf(err) != txn.ReasonInvalid {
		t.Errorf("%s as the name and reason of an operator: %v", n.name, err)
	}
}
