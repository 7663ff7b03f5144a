//go:build integration || soak

package pglog_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func TestStatusDescribesServerAndTables(t *testing.T) {
	testdb.CreateDatabase(t, shared, "status")
	c := dial(t, pglog.Config{DSN: shared.DSN("status")})
	if _, err := c.Status(t.Context()); !errors.Is(err, txlog.ErrNotALog) {
		t.Errorf("before Init: %v", err)
	}
	if _, err := c.Init(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	for _, sql := range []string{`CREATE ROLE auditor LOGIN; CREATE ROLE stranger LOGIN;
		GRANT SELECT (secret) ON gavel.log_head TO auditor`,
		`BEGIN; PREPARE TRANSACTION 'status'`} {
		if err := shared.Exec(t.Context(), "status", sql); err != nil {
			t.Fatal(err)
		}
	}
	defer shared.Exec(t.Context(), "status", `ROLLBACK PREPARED 'status'`)
	if err := c.SetLossless(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	st, err := c.Status(t.Context())
	if err != nil || st.System != shared.SystemID() || st.Timeline != 1 || !st.IsLossless ||
		st.Change != "" || st.WaitsForStandby || st.Standbys != 0 || st.Version == "" {
		t.Fatalf("%+v, %v", st, err)
	}
	if p := st.OldestPrepared; p == nil || p.Name != "status" || p.Database != "status" {
		t.Errorf("the oldest prepared transaction is %+v", p)
	}
	if !slices.Equal(st.OtherRoles, []string{"auditor"}) {
		t.Errorf("the other roles are %q", st.OtherRoles)
	}
	if len(st.Tables) == 0 || st.Tables[0].Name != "log_entry" || st.Tables[0].Bytes == 0 {
		t.Errorf("the tables are %+v", st.Tables)
	}
}
