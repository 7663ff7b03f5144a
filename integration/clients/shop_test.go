//go:build integration || soak

package clients

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

const shop = root + "/examples/shop"

// TestShopExample runs the tests of the Django service, and the requests of the README through both
// services.
func TestShopExample(t *testing.T) {
	coordinator := "GAVEL_URL=" + startShopCoordinator(t).URL()
	execShop(t, "stock", readShopFile(t, "stock/schema.sql")+
		"; GRANT ALL ON stock TO app; INSERT INTO stock VALUES ('book', 10)")
	stock, err := startProcess(t, testproc.Command(
		[]string{coordinator, "PORT=0", "DATABASE_URL=" + dsn(direct(), "shop_stock")},
		"node", filepath.Join(languages.BuildStockService(t, root), "dist/main.js")), "listening")
	if err != nil {
		t.Fatal(err)
	}
	command := []string{"env", "--chdir", shop + "/orders", "STOCK_URL=" + stock.URL(),
		pythonPath(copyClient(t, t.TempDir(), pythonClient)),
		"DATABASE_URL=" + developerDSN(t, "shop_orders"),
		languages.PythonEnvironment(t, root), "-B", "manage.py"}
	manage := func(setting string, args ...string) *exec.Cmd {
		return testproc.Command([]string{setting}, append(command, args...)...)
	}
	testproc.MustRun(t, manage((&world{t: t}).forbiddenURL(), "test", "orders.tests"))
	testproc.MustRun(t, manage(coordinator, "migrate", "--run-syncdb"))
	address := testmain.ReservedAddr(t)
	orders := testproc.Start(t, manage(coordinator, "runserver", "--noreload", address))
	orders.AwaitListener(t, address)

	calls := regexp.MustCompile(`\$ curl .* -d '(.*)'\n +(.*)`)
	for _, call := range calls.FindAllStringSubmatch(readShopFile(t, "README.md"), -1) {
		got := languages.Output(t, "curl", "-sS", address+"/orders", "-d", call[1])
		if got != call[2] {
			t.Errorf("%s: the response is %s, want %s\n%s", call[1], got, call[2], orders.Tail())
		}
	}
	execShop(t, "orders", `DO $$BEGIN ASSERT (SELECT sum(quantity) FROM orders_order) = 3; END$$`)
	execShop(t, "stock", `DO $$BEGIN ASSERT (SELECT quantity FROM stock) = 7; END$$`)
}

func startShopCoordinator(t *testing.T) *testproc.Process {
	t.Helper()
	gavel, log := testdb.Gavel(t), filepath.Join(t.TempDir(), "log")
	languages.Output(t, gavel, "log", "init", log)
	args := []string{gavel, "coordinator", "--data", log}
	for _, name := range []string{"orders", "stock"} {
		err := server.Exec(t.Context(), bankA, "DROP DATABASE IF EXISTS shop_"+name)
		if err == nil {
			err = server.CreateDatabase(t.Context(), "shop_"+name)
		}
		if err != nil {
			t.Fatal(err)
		}
		args = append(args, "--resource",
			name+"="+server.DSN("shop_"+name)+"&user=gavel&gavel_owner_role=gavel_owner")
	}
	p := testproc.Serve(t, testproc.Command(nil, args...))
	w := &world{t: t, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	if err := p.Await("both resources", func() bool {
		return w.post(t.Context(), p.URL()+web.Path+"BeginTransaction",
			object{"resources": []string{"orders", "stock"}}, &object{}) == nil
	}); err != nil {
		t.Fatal(err)
	}
	return p
}

func execShop(t *testing.T, service, text string) {
	t.Helper()
	if err := server.Exec(t.Context(), "shop_"+service, text); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
}

func readShopFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(shop, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
