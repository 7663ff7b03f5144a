//go:build integration || soak

package text_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/proto/wire/transport"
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

// names are those that a settings file may give to resources, however odd.
func names() []string {
	return []string{"-h", "--", "..", "a.b-c_d", "NULL", "0", "--all", "-1", "e.x", "Z"}
}

// site is a coordinator whose clients and resources say nasty texts.
type site struct {
	*process
	authority *authority
	operator  transport.TLS
	web       *http.Client
	resources []*hostile
	// transactions are all that were begun.
	transactions []txn.ID
}

// openSite starts a coordinator with a resource for each text.
func openSite(t *testing.T, terminal bool, more ...string) *site {
	t.Helper()
	s := &site{authority: newAuthority(t)}
	s.operator = s.authority.issue(t, "operator")
	s.web = &http.Client{Transport: &http.Transport{TLSClientConfig: config(t, s.operator)}}
	t.Cleanup(s.web.CloseIdleConnections)
	log := t.TempDir() + "/log"
	if r := gavel(t, nil, "log", "init", log); r.code != 0 {
		t.Fatal(r)
	}
	args := append([]string{"coordinator", "--data", log, "--sweep", "50ms", "--drain", "10ms"},
		append(flags(s.operator), more...)...)
	for i, n := range nastyTexts() {
		h := serveHostile(t, names()[i], n.text, i+1, s.operator)
		s.resources = append(s.resources, h)
		args = append(args, "--resource", h.name+"=grpc://"+h.addr)
	}
	args = append(args, "--resource", "db=env:DB", "--execute", "db=env:APP")
	s.process = serve(t, terminal, []string{"APP=" + database("app"), "DB=" + database("gavel") +
		"&gavel_owner_role=gavel_owner"}, args...)
	return s
}

// database is the address of the database as a role.
func database(role string) string { return shared.server.DSN("postgres") + "&user=" + role }

// fail is a statement whose error is a text. PostgreSQL has no character 0.
func fail(text string) string {
	return fmt.Sprintf("DO $do$ BEGIN RAISE EXCEPTION USING MESSAGE = "+
		"convert_from(decode('%x', 'hex'), 'UTF8'); END $do$", strings.ReplaceAll(text, "\x00", ""))
}

// live makes a transaction of each kind with every text.
func (s *site) live(t *testing.T) {
	t.Helper()
	for i, n := range nastyTexts() {
		h := s.resources[i]
		c, err := remote.Dial(s.grpc, remote.WithTLS(s.authority.issue(t, n.text)))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s.end(t, c, h, refusing, txn.OutcomeRolledBack)
		s.end(t, c, h, stuck, txn.OutcomeCommitted)
		s.repair(t, c, n, s.end(t, c, h, contrary, txn.OutcomeCommitted))

		id := s.begin(t, c, h, txn.BeginRequest{Key: n.text})
		if r, err := c.Rollback(t.Context(), id, n.text); err != nil ||
			r.Outcome != txn.OutcomeRolledBack {
			t.Fatalf("%s: %+v, %v", n.name, r, err)
		}
		r := txn.BeginRequest{Label: n.text}
		if n.printable() {
			s.begin(t, c, h, r)
		} else if _, err := c.Begin(t.Context(), r); txn.ReasonOf(err) != txn.ReasonInvalid {
			t.Errorf("%s as a label: %v", n.name, err)
		}
		h.fall()
	}
}

func (s *site) begin(t *testing.T, c *remote.Client, h *hostile, r txn.BeginRequest) txn.ID {
	t.Helper()
	r.Resources = []string{h.name}
	var id txn.ID
	// A resource takes a moment until it is registered.
	await(t, "resource "+h.name+" is registered", func() bool {
		b, err := c.Begin(t.Context(), r)
		if err != nil && txn.ReasonOf(err) != txn.ReasonNotReady {
			t.Fatalf("%s: %v", h.name, err)
		}
		id = b.ID
		return err == nil
	})
	s.transactions = append(s.transactions, id)
	return id
}

// end ends a transaction whose branch has the role.
func (s *site) end(
	t *testing.T, c *remote.Client, h *hostile, r role, want txn.Outcome,
) txn.ID {
	t.Helper()
	id := s.begin(t, c, h, txn.BeginRequest{})
	h.play(id, r)
	got, err := c.Commit(t.Context(), txn.CommitRequest{ID: id, Ack: txn.AckDecided})
	if err != nil || got.Outcome != want && !got.Outcome.IsHeuristic() {
		t.Fatalf("%s: %+v, %v", h.name, got, err)
	}
	return id
}

// repair closes a heuristic transaction, with a text as the operator's name and as the reason. One
// that operators could not read is refused.
func (s *site) repair(t *testing.T, c *remote.Client, n nasty, id txn.ID) {
	t.Helper()
	await(t, "the transaction is heuristic", func() bool {
		r, err := c.Outcome(t.Context(), id)
		return err == nil && r.State == txn.StateHeuristic
	})
	_, err := c.Forget(t.Context(), txn.ForgetRequest{ID: id, Principal: n.text, Reason: n.text})
	if n.printable() != (err == nil) || err != nil && txn.ReasonOf(err) != txn.ReasonInvalid {
		t.Errorf("%s as the name and reason of an operator: %v", n.name, err)
	}
}
