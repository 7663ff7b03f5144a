//go:build integration || soak

package released

import (
	"context"
	"crypto"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/node/replicatls"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// TestStoredPostgresLog: a coordinator takes over a log in PostgreSQL, with the tables and
// functions of a release. Replicas derive the same key from its secret, so a rolling upgrade works.
func TestStoredPostgresLog(t *testing.T) {
	stored{
		file: "pglog.sql",
		make: func(t *testing.T) string {
			dsn := newDatabase(t, "")
			log := dialLog(t, dsn)
			must(t, log.Setup(t.Context(), false))
			before, after := laterRecords()
			must(t, writeShared(t, log.Store(), before, after).Close())
			return dumpPostgres(t, dsn)
		},
		tell: func(t *testing.T, store string) string {
			var b strings.Builder
			log := restoreLog(t, store)
			_, config, err := replicatls.ReadLog(t.Context(), log)
			must(t, err)
			fmt.Fprintf(&b, "the replicas' key = %x\n",
				config.Certificates[0].PrivateKey.(crypto.Signer).Public())
			_, err = log.Store().Read(t.Context(),
				func(e txlog.Entry) error { return describeRecord(&b, e) })
			fmt.Fprintf(&b, "the log = read, error %v\n", err)
			continueRecords(t, coordinator.Config{Tenure: pglog.Tenure{Store: log.Store()}}, &b)
			return sorted(b.String())
		},
		damage: []planted{
			damageRows("UPDATE gavel.log_head SET secret = sha256('')", "the replicas' key was"),
			damageRows("DELETE FROM gavel.log_entry WHERE value LIKE '%no permission%'",
				"history of 2 is gone")},
	}.check(t)
}

// TestStoredPostgresKeys is TestStoredKeys for the key tables of a log in PostgreSQL.
func TestStoredPostgresKeys(t *testing.T) {
	stored{
		file: "pgkeys.sql",
		make: func(t *testing.T) string {
			dsn := newDatabase(t, "")
			log := dialLog(t, dsn)
			_, err := log.Init(t.Context(), false)
			must(t, err)
			keysInPostgres(t, log).create(t)
			return dumpPostgres(t, dsn)
		},
		tell: func(t *testing.T, store string) string {
			var b strings.Builder
			log := restoreLog(t, store)
			faults, err := coordinator.VerifyKeysIn(t.Context(), log.Store(), nil)
			fmt.Fprintf(&b, "the tables of keys = %d faults, error %v\n", len(faults), err)
			if len(faults) == 0 {
				keysInPostgres(t, log).resume(t, &b)
			}
			return b.String()
		},
		damage: []planted{damageRows("DELETE FROM gavel.log_keys_1", "is 1 faults")},
	}.check(t)
}

// damageRows runs a statement after the rows of a log's dump.
func damageRows(sql, says string) planted {
	const next = "CREATE INDEX log_entry_revision"
	return planted{next, sql + ";\n" + next, says}
}

func dialLog(t *testing.T, dsn string) *pglog.Client {
	log, err := pglog.Dial(pglog.Config{DSN: dsn})
	must(t, err)
	t.Cleanup(func() { must(t, log.Close()) })
	return log
}

// restoreLog loads a dump, and accepts its new server as gavel log accept does.
func restoreLog(t *testing.T, dump string) *pglog.Client {
	log := dialLog(t, newDatabase(t, dump))
	_, err := log.Accept(t.Context(), func(context.Context, txn.Fence) error { return nil })
	must(t, err)
	return log
}

func keysInPostgres(t *testing.T, log *pglog.Client) keyLog {
	return keyLog{coordinator.Config{Tenure: pglog.Tenure{Store: log.Store()}}, func(keys int) {
		if keys%keysInMemory != 0 {
			return
		}
		testmain.Await(t, "keys move to a table", func() bool {
			state, _, err := coordinator.ReadStateFrom(t.Context(), log.Store())
			if err != nil {
				return false // A snapshot has replaced the frames that were being read.
			}
			left := keys
			for _, table := range state.Tables() {
				left -= int(table.Keys)
			}
			return left < keysInMemory
		})
	}}
}
