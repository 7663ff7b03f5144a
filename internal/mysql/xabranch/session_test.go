//go:build integration || soak

package xabranch_test

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// Within a transaction, MariaDB uses these settings in place of wait_timeout.
func TestIdleLimitOverridesLongerIdleTimeouts(t *testing.T) {
	if srv.MySQL() {
		return // Only MariaDB has these settings.
	}
	const readTimeouts = "SELECT CONCAT_WS(' ', @@idle_transaction_timeout, " +
		"@@idle_readonly_transaction_timeout, @@idle_write_transaction_timeout)"
	for _, c := range []struct {
		timeout                time.Duration
		set, within, afterward string
	}{
		{time.Minute, "idle_transaction_timeout = 600", "62 0 0", "600 0 0"},
		{time.Minute, "idle_transaction_timeout = 50, idle_readonly_transaction_timeout = 700, " +
			"idle_write_transaction_timeout = 800", "50 62 62", "50 700 800"},
		{0, "wait_timeout = 60, idle_transaction_timeout = 600", "600 0 0", "600 0 0"},
	} {
		s := connect(t)
		s.run("SET SESSION " + c.set)
		b, err := xabranch.Begin(t.Context(), s.Conn, newName(),
			xabranch.BeginOptions{Timeout: c.timeout})
		if err != nil {
			t.Fatal(err)
		}
		within := s.ask(readTimeouts)
		if err := b.Rollback(t.Context()); err != nil {
			t.Fatal(err)
		}
		if afterward := s.ask(readTimeouts); within != c.within || afterward != c.afterward {
			t.Errorf("%s: the idle timeouts are %q in the branch and %q after it, want %q and %q",
				c.set, within, afterward, c.within, c.afterward)
		}
	}
}

func TestServerEndsAnIdleBranchDespiteALongIdleTimeout(t *testing.T) {
	s, observer, name := connect(t), connect(t), newName()
	if !srv.MySQL() {
		s.run("SET SESSION idle_transaction_timeout = 600")
	}
	_, err := xabranch.Begin(t.Context(), s.Conn, name, xabranch.BeginOptions{Timeout: 1})
	if err != nil {
		t.Fatal(err)
	}
	await(t, "the end of the idle session", func() bool {
		return observer.ask("SELECT IS_FREE_LOCK('"+name.String()+"')") == "1"
	})
}
