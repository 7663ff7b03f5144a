//go:build integration || soak

package clients

import "testing"

// TestEvidenceIsReadAsOwner switches to a role that may not call the functions for the evidence.
func TestEvidenceIsReadAsOwner(t *testing.T) {
	t.Parallel()
	const privilege = "EXECUTE ON FUNCTION pg_control_system, pg_walfile_name"
	w, tenant := newWorld(t), newName()
	run := func(text string) {
		if _, err := w.admin[bankA].Exec(t.Context(), text); err != nil {
			t.Fatal(err)
		}
	}
	run("CREATE ROLE " + tenant + " ROLE app; GRANT " + privilege + " TO gavel_owner;" +
		"REVOKE " + privilege + " FROM PUBLIC")

	row := behaviour{name: "tenant-role", check: func(c *trial) {
		move := func(what string) {
			tx := transaction(c.debit, sql(bankA, "SET LOCAL ROLE "+tenant), c.credit)
			c.expect(c.attemptOnly(tx), what, ok)
			c.expectChanges(-30, 30)
		}
		move("a transfer on new connections")
		c.warmUp()
		move("a transfer with cached plans")
	}}
	w.runRows(t, []behaviour{row}, func(l *library, _ behaviour) bool {
		return l.isIn(transports + " psycopg2")
	})
}
