//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func openGorm(t *testing.T, _ *banktest.World) libraries.Move {
	return moveByGorm(gormAt(t, banktest.A), gormAt(t, banktest.B))
}

func openGormMaria(t *testing.T, _ *banktest.World) libraries.Move {
	return moveByGorm(gormAt(t, banktest.A), gormAtMaria(t))
}

func gormAt(t *testing.T, s *pghost.Server) *gorm.DB {
	t.Helper()
	return openGormWith(t, postgres.New(postgres.Config{Conn: openSQL(t, s)}))
}

func gormAtMaria(t *testing.T) *gorm.DB {
	t.Helper()
	db := openDB(t, sqltx.NewMySQL("bank_m", banktest.MariaPool(t)))
	return openGormWith(t, mysql.New(mysql.Config{Conn: db}))
}

func openGormWith(t *testing.T, d gorm.Dialector) *gorm.DB {
	t.Helper()
	db, err := gorm.Open(d, &gorm.Config{PrepareStmt: true, TranslateError: true,
		Logger: logger.Discard})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

func moveByGorm(a, b *gorm.DB) libraries.Move {
	return func(ctx context.Context, amount int) error {
		var from, to Acct
		if err := a.WithContext(ctx).First(&from, "id = ?", "alice").Error; err != nil {
			return err
		}
		err := a.WithContext(ctx).Model(&from).Updates(Acct{Bal: from.Bal - amount}).Error
		if err != nil {
			return err
		}
		return b.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			if err := tx.First(&to, "id = ?", "bob").Error; err != nil {
				return err
			}
			to.Bal += amount
			return tx.Save(&to).Error
		})
	}
}

// TestGorm: what gorm does within transactions of its own is undone or kept like everything else.
func TestGorm(t *testing.T) {
	for name, open := range map[string]func(t *testing.T) (*banktest.World, *gorm.DB){
		"PostgreSQL": func(t *testing.T) (*banktest.World, *gorm.DB) {
			return banktest.New(t), gormAt(t, banktest.B)
		},
		"MariaDB": func(t *testing.T) (*banktest.World, *gorm.DB) {
			return banktest.NewWithMaria(t), gormAtMaria(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, db := open(t)
			for _, c := range gormCases() {
				if name == "MariaDB" && c.left == nil {
					c.left = []string{} // A failed statement undoes only itself.
				}
				t.Run(c.name, func(t *testing.T) { c.run(t, w, db) })
			}
		})
	}
}

// gormCase is what a function does with gorm. Left are the accounts that it makes, or nil if the
// transaction must roll back.
type gormCase struct {
	name string
	do   func(db *gorm.DB) error
	left []string
}

func create(db *gorm.DB, id string) error { return db.Create(&Acct{ID: id, Bal: 1}).Error }

func gormCases() []gormCase {
	return []gormCase{
		{"Create", func(db *gorm.DB) error {
			return db.Create([]*Acct{{ID: "x1"}, {ID: "x2"}}).Error
		}, []string{"x1", "x2"}},
		{"a nested Transaction that fails", func(db *gorm.DB) error {
			return db.Transaction(func(tx *gorm.DB) error {
				err := tx.Transaction(func(inner *gorm.DB) error {
					return errors.Join(create(inner, "x1"), create(inner, "bob"))
				})
				if !errors.Is(err, gorm.ErrDuplicatedKey) {
					return errors.Join(errors.New("no duplicate"), err)
				}
				return create(tx, "x2")
			})
		}, []string{"x2"}},
		{"a Create that fails, ignored", func(db *gorm.DB) error {
			_ = create(db, "bob") // gorm has rolled back its own transaction for it
			return create(db, "x1")
		}, []string{"x1"}},
		{"an error without a transaction, ignored", func(db *gorm.DB) error {
			_ = create(db.Session(&gorm.Session{SkipDefaultTransaction: true}), "bob")
			return nil
		}, nil},
		{"a panic, recovered", func(db *gorm.DB) error {
			func() {
				defer func() { _ = recover() }()
				_ = db.Transaction(func(tx *gorm.DB) error {
					_ = create(tx, "x1")
					panic("in a transaction")
				})
			}()
			return create(db, "x2")
		}, []string{"x2"}},
	}
}

func (c gormCase) run(t *testing.T, w *banktest.World, db *gorm.DB) {
	err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := w.A.Exec(ctx, banktest.Debit, 1); err != nil {
			return err
		}
		return c.do(db.WithContext(ctx))
	})
	if c.left == nil {
		banktest.WantAborted(t, err)
	} else if err != nil {
		t.Error(err)
	}
	// The rest is tidied up in a transaction too.
	var made []string
	if err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		on := db.WithContext(ctx).Model(&Acct{}).Where("id LIKE 'x%'")
		if err := on.Order("id").Pluck("id", &made).Error; err != nil {
			return err
		}
		return db.WithContext(ctx).Where("id LIKE 'x%'").Delete(&Acct{}).Error
	}); err != nil {
		t.Error(err)
	}
	if strings.Join(made, " ") != strings.Join(c.left, " ") {
		t.Errorf("accounts %v, want %v", made, c.left)
	}
}

// TestGormWithoutAContext is told to use one.
func TestGormWithoutAContext(t *testing.T) {
	w := banktest.New(t)
	db := gormAt(t, banktest.B)
	for _, on := range []*gorm.DB{db, db.Session(&gorm.Session{SkipDefaultTransaction: true})} {
		err := create(on, "x1")
		if !errors.Is(err, client.ErrNoTransaction) ||
			!strings.Contains(err.Error(), "db.WithContext(ctx)") {
			t.Error(err)
		}
	}
	w.Want(100, 100)
}

// TestGormOutsideATransaction: the error names the option with which the same calls work.
func TestGormOutsideATransaction(t *testing.T) {
	banktest.New(t)
	type Memo struct{ ID int }
	free := openGormWith(t, postgres.New(postgres.Config{Conn: openDB(t,
		sqltx.New("bank_b", sqlPool(t, banktest.B), sqltx.PostgreSQL, sqltx.AllowAutocommit()))}))
	t.Cleanup(func() { banktest.Exec(t, banktest.B, "DROP TABLE IF EXISTS memos") })
	for name, call := range map[string]func(*gorm.DB) error{
		"AutoMigrate": func(db *gorm.DB) error { return db.AutoMigrate(&Memo{}) },
		"a read": func(db *gorm.DB) error {
			return db.WithContext(t.Context()).Table("acct").Count(new(int64)).Error
		},
	} {
		err := call(gormAt(t, banktest.B))
		if !errors.Is(err, client.ErrNoTransaction) ||
			!strings.Contains(err.Error(), "AllowAutocommit") {
			t.Errorf("%s without the option: %v", name, err)
		}
		if err := call(free); err != nil {
			t.Errorf("%s with the option: %v", name, err)
		}
	}
}

// TestGormTransactionEndsItsLocalSetting, as on a plain pool. A nested Transaction is a savepoint
// without gavel too, so its setting lasts.
func TestGormTransactionEndsItsLocalSetting(t *testing.T) {
	w := banktest.New(t)
	read := func(db *gorm.DB) (tenant string) {
		const query = "SELECT coalesce(current_setting('app.tenant', true), '')"
		if err := db.Raw(query).Scan(&tenant).Error; err != nil {
			t.Error(err)
		}
		return tenant
	}
	check := func(db *gorm.DB) error {
		var inside string
		err := db.Transaction(func(tx *gorm.DB) error {
			defer func() { inside = read(tx) }()
			return tx.Transaction(func(tx *gorm.DB) error {
				return tx.Exec("SELECT set_config(?, ?, ?)", "app.tenant", "a", true).Error
			})
		})
		if after := read(db); inside != "a" || after != "" {
			t.Errorf("the tenant is %q within the transaction, and %q after it", inside, after)
		}
		return err
	}
	plain := openGormWith(t, postgres.New(postgres.Config{Conn: sqlPool(t, banktest.B)}))
	db := gormAt(t, banktest.B)
	err := errors.Join(check(plain),
		w.Client.InTx(t.Context(), func(ctx context.Context) error {
			return check(db.WithContext(ctx))
		}))
	if err != nil {
		t.Error(err)
	}
}

// TestGormCleanupAfterKilledStatement: gavel refuses the deferred statement, so the pool must not
// keep the session.
func TestGormCleanupAfterKilledStatement(t *testing.T) {
	w, pool := banktest.NewWithMaria(t), banktest.MariaPool(t)
	db := openGormWith(t, mysql.New(mysql.Config{
		Conn: openDB(t, sqltx.NewMySQL("bank_m", pool))}))
	limited, err := db.DB()
	if err != nil {
		t.Fatal(err)
	}
	limited.SetMaxOpenConns(1)
	_ = banktest.WantAborted(t, w.Client.InTx(t.Context(), func(ctx context.Context) (err error) {
		db := db.WithContext(ctx)
		defer func() { err = errors.Join(err, db.Exec("SET foreign_key_checks = 1").Error) }()
		return errors.Join(db.Exec("SET foreign_key_checks = 0").Error,
			db.Exec("KILL QUERY CONNECTION_ID()").Error)
	}))
	var hasChecks bool
	err = w.Client.InTx(t.Context(), func(ctx context.Context) error {
		return db.WithContext(ctx).Raw("SELECT @@foreign_key_checks").Scan(&hasChecks).Error
	})
	if limit := pool.Stats().MaxOpenConnections; err != nil || !hasChecks || limit != 1 {
		t.Errorf("foreign keys are checked: %v; the pool's limit is %d; error: %v", hasChecks,
			limit, err)
	}
}
