//go:build soak

package libraries_test

import (
	"context"
	"errors"
	"testing"

	"gorm.io/driver/mysql"
	"gorm.io/gorm"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txn"
)

func TestGormAtDelegateUsesNoXA(t *testing.T) {
	for _, server := range []string{"mysql-8.4", "mariadb-11.8"} {
		t.Run(server, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, server)
			r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{{}, {Markers: true,
				Schema:   rig.MariaDBSchema(),
				Settings: map[string]string{"general-log": "1", "log-output": "TABLE"}}}})
			embedded, err := r.OpenEmbedded(t.Context())
			must(t, err)
			must(t, rig.AwaitResources(t.Context(), embedded, r.Names()...))
			transferByGorm(t, r, embedded)
			must(t, embedded.Close())
			_, err = r.StartCoordinator(t.Context())
			must(t, err)
			conn, err := r.Dial()
			must(t, err)
			must(t, rig.AwaitResources(t.Context(), conn, r.Names()...))
			transferByGorm(t, r, conn)
			const sent = "mysql.general_log WHERE user_host LIKE 'app[%' AND argument LIKE "
			wantRows(t, r.Databases[0], "ledger", 2)
			wantRows(t, r.Databases[1], "ledger", 2)
			wantRows(t, r.Databases[1], sent+"'INSERT INTO gavel.marker%'", 2)
			wantRows(t, r.Databases[1], sent+"'XA %'", 0)
		})
	}
}

// transferByGorm rolls one transfer back, and commits one. gorm's own transactions are savepoints.
func transferByGorm(t *testing.T, r *rig.Rig, d client.Decider) {
	db := openGormWith(t, mysql.New(mysql.Config{Conn: openDB(t, r.Databases[1].SQLTx)}))
	refused := errors.New("the shop is closed")
	write := func(ctx context.Context, result error) error {
		return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			row := map[string]any{"n": 1, "amount": 0}
			return errors.Join(tx.Table("ledger").Create(row).Error, result)
		})
	}
	for _, want := range []error{refused, nil} {
		var result txn.Result
		err := client.New(d).InTx(t.Context(), func(ctx context.Context) error {
			if err := write(ctx, refused); !errors.Is(err, refused) {
				t.Errorf("gorm's transaction: %v", err)
			}
			must(t, errors.Join(write(ctx, nil), r.Databases[0].Move(ctx, 1, 0, 0)))
			return want
		}, client.Report(&result))
		if !errors.Is(err, want) || err == nil && result.Plan != txn.PlanDelegate {
			t.Errorf("plan %s and error %v, want %v", result.Plan, err, want)
		}
	}
}

func wantRows(t *testing.T, d *rig.Database, from string, want int) {
	t.Helper()
	got, err := rig.QueryValue[int](t.Context(), d, "SELECT COUNT(*) FROM "+from)
	if err != nil || got != want {
		t.Errorf("%s: %d rows in %s, want %d: %v", d.Name, got, from, want, err)
	}
}
