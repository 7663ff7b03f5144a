//go:build soak

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

const shop = root + "/examples/shop"

// TestShopExample runs the tests of the Django service, and the requests of the README through both
// services.
func TestShopExample(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Coordinators: 1, Databases: []rig.DatabaseConfig{
		{Name: "orders", Schema: []string{}, Private: true},
		{Name: "stock", Schema: []string{readShopFile(t, "stock/schema.sql"),
			"INSERT INTO stock VALUES ('book', 10)"}}}})
	coordinator := "GAVEL_URL=" + r.URL()
	stock, err := startProcess(t, testproc.Command(
		[]string{coordinator, "PORT=0", "DATABASE_URL=" + r.Database("stock").AppURL()},
		"node", filepath.Join(languages.BuildStockService(t, root), "dist/main.js")), "listening")
	if err != nil {
		t.Fatal(err)
	}
	command := []string{"env", "--chdir", shop + "/orders", "STOCK_URL=" + stock.URL(),
		pythonPath(copyClient(t, t.TempDir(), pythonClient)),
		"DATABASE_URL=" + developerDSN(t, r.Database("orders")),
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
	ordered := rig.Value[int](t, r.Database("orders"), "SELECT sum(quantity) FROM orders_order")
	left := rig.Value[int](t, r.Database("stock"), "SELECT quantity FROM stock")
	if ordered != 3 || left != 7 {
		t.Errorf("%d books are ordered and %d are left, want 3 and 7", ordered, left)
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
