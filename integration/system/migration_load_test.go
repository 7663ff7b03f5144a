//go:build integration || soak

package system

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

func TestMigrationsUnderLoad(t *testing.T) {
	playVictim(t)
	checkLoad(t, "mariadb-11.8")
}

func checkLoad(t *testing.T, server string) {
	s := startMySQL(t, server)
	r := rig.New(t, rig.Config{Coordinators: 1, Databases: []rig.DatabaseConfig{
		{Name: "shop", Database: "shop", MariaDBServer: s},
		{Name: "bank", Database: "bank", MariaDBServer: s}}})
	checkMigrationAdvice(t, r, server)
	d := paymentLoad{server: s, coordinator: r.GRPC(),
		socket: rig.Value[string](t, r.Databases[0], "SELECT @@socket")}
	t.Run("healthy clients", d.checkPlainMigrations)
	withService := d
	withService.callsService = true
	t.Run("called service", withService.checkPlainMigrations)
	t.Run("killed client", func(t *testing.T) {
		for _, m := range safeMigrations(server) {
			d.checkPayments(t, m, func(awaitPayments func()) {
				victim := d.startVictim(t)
				m.runAround(t, d.server, func() { must(t, victim.Signal(os.Kill)) })
				awaitPayments()
			})
		}
	})
}

// paymentLoad writes to the resources shop and bank, which are at one server. It uses only
// addresses to connect, so it also runs in the process of a victim.
type paymentLoad struct {
	server              *mariahost.Server
	socket, coordinator string
	// callsService moves the branch at bank into a part, which returns before the decision.
	callsService bool
}

// checkMigrationAdvice checks that init and doctor name MariaDB's risk, succeed, and leave old_mode
// alone.
func checkMigrationAdvice(t *testing.T, r *rig.Rig, server string) {
	config := "--config=" + r.Coordinators[0].SettingsFile
	warnings := 1 // Both resources are at one server.
	if r.Databases[0].MariaDB.MySQL() {
		warnings = 0
	}
	for command, out := range map[string]string{"init": r.InitOutput,
		"doctor": testproc.MustRun(t, r.Command(t.Context(), "doctor", config))} {
		if strings.Count(out, "can lose the committed rows") != warnings ||
			strings.Contains(out, "SET GLOBAL old_mode") != (server == "mariadb-11.8") {
			t.Errorf("gavel %s gives the wrong advice on migrations:\n%s", command, out)
		}
		hasRisks := warnings == 1 || rig.Value[bool](t, r.Databases[0], "SELECT @@log_bin")
		if n := strings.Count(out, "XA has risks"); n > 1 || (n == 1) != hasRisks {
			t.Errorf("gavel %s warns %d times about XA:\n%s", command, n, out)
		}
	}
	testproc.MustRun(t, r.Command(t.Context(), "status", "check", config))
}

// checkPlainMigrations uses no procedure, so it passes only if branches stay on their connections.
func (d paymentLoad) checkPlainMigrations(t *testing.T) {
	for _, m := range plainMigrations {
		d.checkPayments(t, m, func(awaitPayments func()) {
			session := connectMySQL(t, d.server, "root")
			for range 5 {
				session.want(0, m...)
				awaitPayments()
			}
		})
	}
}

// checkPayments calls migrate under load. Both databases must then have the same payments.
func (d paymentLoad) checkPayments(t *testing.T, m migration, migrate func(awaitPayments func())) {
	root := connectMySQL(t, d.server, "root")
	for _, database := range []string{"shop", "bank"} {
		root.want(0, "USE "+database, "DROP TABLE IF EXISTS payment", createPayments)
	}
	paid := d.payDuring(t, migrate)
	testmain.Await(t, "all branches to end", func() bool {
		return len(root.list("XA RECOVER", 3)) == 0
	})
	// The lock waits for a branch that is still committing.
	const query = "SELECT id FROM %s.payment FORCE INDEX (PRIMARY) FOR UPDATE"
	shop, bank := root.list(fmt.Sprintf(query, "shop"), 0), root.list(fmt.Sprintf(query, "bank"), 0)
	if len(shop) < paid || !maps.Equal(setOf(shop), setOf(bank)) {
		t.Errorf("%s: payments are lost: %d acknowledged, %d in shop, %d in bank", m, paid,
			len(shop), len(bank))
	}
	checkTable(root, m)
}

// payDuring returns the number of payments, all of which must commit.
func (d paymentLoad) payDuring(t *testing.T, migrate func(awaitPayments func())) int {
	const payers = 4
	pay := d.connectPayer(t, nil)
	var lastID atomic.Int64
	var isOver atomic.Bool
	var running sync.WaitGroup
	stop := func() {
		isOver.Store(true)
		running.Wait()
	}
	defer stop()
	for range payers {
		running.Go(func() {
			for !isOver.Load() {
				if err := pay(lastID.Add(1)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	awaitPayments := func() {
		goal := lastID.Load() + 3*payers
		testmain.Await(t, "payments", func() bool { return lastID.Load() >= goal || t.Failed() })
	}
	awaitPayments()
	migrate(awaitPayments)
	stop()
	return int(lastID.Load())
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connectPayer returns a function that inserts a payment into both databases. dialBank may be nil.
func (d paymentLoad) connectPayer(t *testing.T, dialBank dialFunc) func(id int64) error {
	coordinator, err := remote.Dial(d.coordinator)
	must(t, err)
	t.Cleanup(func() { must(t, coordinator.Close()) })
	c := client.New(coordinator)
	shop, bank := d.openDatabase(t, "shop", nil), d.openDatabase(t, "bank", dialBank)
	return func(id int64) error {
		insert := fmt.Sprintf("INSERT INTO payment VALUES (%d, 30)", id)
		credit := func(ctx context.Context) error {
			_, err := bank.ExecContext(ctx, insert)
			return err
		}
		return c.InTx(t.Context(), func(ctx context.Context) error {
			if _, err := shop.ExecContext(ctx, insert); err != nil {
				return err
			}
			if !d.callsService {
				return credit(ctx)
			}
			call, err := client.Carry(ctx)
			if err != nil {
				return err
			}
			return call.Done(c.TakePart(t.Context(), call.ID(), call.Remaining(), credit))
		})
	}
}

func (d paymentLoad) openDatabase(t *testing.T, name string, dial dialFunc) *sqltx.DB {
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.DBName, c.DialFunc = "app", "unix", d.socket, name, dial
	connector, err := mysql.NewConnector(c)
	must(t, err)
	pool := sql.OpenDB(connector)
	t.Cleanup(func() { must(t, pool.Close()) })
	return sqltx.NewMySQL(name, pool)
}
