//go:build integration || soak

package guards

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

func TestLostRouteRefusesBegin(t *testing.T) {
	t.Parallel()
	srv := testdb.StartPostgres(t, pghost.Config{Name: "route"})
	direct := fmt.Sprint("127.0.0.1:", srv.Port())
	route, err := proxy.Listen(direct)
	must(t, err)
	t.Cleanup(func() { must(t, route.Close()) })
	bank, err := postgres.New(postgres.Config{Name: "bank",
		DSN: strings.Replace(srv.TCPDSN("postgres"), direct, route.Addr(), 1)})
	must(t, err)
	t.Cleanup(func() { must(t, bank.Close()) })
	c := openCoordinator(t, testdb.Log(t), coordinator.Resource{Name: "bank", Manager: bank},
		openStore(t, t.TempDir()))
	awaitAdmission(t, c, "bank")
	awaitAdmission(t, c, "kv")

	route.SetTarget(testmain.ReservedAddr(t))
	route.Cut()
	err = awaitRefusal(t, c, "bank", "bank cannot take part")
	if txn.ReasonOf(err) != txn.ReasonNotReady {
		t.Errorf("the refusal is not retryable: %v", err)
	}
	must(t, tryBegin(t, c, "kv"))
	route.SetTarget(direct)
	awaitAdmission(t, c, "bank")
}
