//go:build integration || soak

package guides

import (
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

var goBuild sync.Once

// buildGo puts testdata/go on the PATH of all tests, as "steps". It builds in the module that has
// the third-party libraries.
func (r *reader) buildGo() {
	r.Helper()
	goBuild.Do(func() {
		r.copyProgram("go")
		r.env["STEPS"] = filepath.Join(filepath.Dir(gavel), "steps")
		r.run(`gavel dev --kv --go | sed 's/^func main/func transferKV/' >store.go
			go build -C "$CLONE/integration/libraries" -ldflags='-s -w' -o "$STEPS" "$PWD"/*.go`)
	})
}

func TestGo(t *testing.T) {
	t.Parallel()
	r := startDev(t)
	r.buildGo()
	r.expectAtomic("steps retry; steps retry", transferred)
	r.expectAtomic("steps delegate", transferred)
	r.expect("steps orm", "alice -840")
	r.expectAtomic("steps group", transferred, "940")
	r.expect("steps read-committed", "; bob +40")
	r.expectAtomic("steps snapshot", transferred, "repeatable read")
	r.expectAtomic("steps serializable", transferred, "serializable")
	r.expect("steps read", "", "970 1030", "strict 970")
	r.expectAtomic("steps lead", transferred)
	r.expectAtomic("steps lock", transferred)
	for _, framework := range []string{"http", "echo", "gin"} {
		r.expectAtomic("steps "+framework, transferred)
	}
	r.expect("steps publish", "alice -30, message orders alice paid")
	r.expect("steps consume; steps consume", "; bob +30")
	r.expectNotification("steps notify", "from Go")
}

func TestGoExamples(t *testing.T) {
	t.Parallel()
	r := startDev(t)
	r.runTranscript("$CLONE", "{{reads.md: $ go run}}")
	r.expectChanges("")
	r.runTranscript("$CLONE", "{{groups.md: $ go run}}")
	r.expectChanges("alice -100; bob +100")
	r.exec(r.banks[0], "UPDATE acct SET bal = 0")
	r.expect(`! go run -C "$CLONE" ./examples/group`, "alice -970", pgxtx.ErrRows.Error())

	r.expectExcerpts("examples/unittest/transfer_test.go",
		"{{testing-your-application.md: func transfer}}",
		"{{testing-your-application.md: func openBank}}",
		"{{testing-your-application.md: func TestTransferIsAtomic}}")
	r.runTranscript("$CLONE", "{{testing-your-application.md: $ go test}}")
}

func TestStandbyRead(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	standby := testdb.StartPostgres(t, pghost.Config{StandbyOf: r.initBank("")})
	r.env["STANDBY"] = formatAppURL(standby)
	r.startCoordinator("bank_a")
	r.buildGo()
	r.expect("steps standby", "alice -30")
}

func TestKeyValueStore(t *testing.T) {
	t.Parallel()
	r, sidecar := newReader(t), testmain.ReservedAddr(t)
	r.replace("127.0.0.1:7450", sidecar, "/var/lib/stock", "stock")
	r.env["STOCK"] = "grpc://" + sidecar
	const participant = "{{kv.md: gavel participant}} --http 127.0.0.1:0"
	store := r.start(participant, sidecar)
	r.initBank("")
	r.editSettings("\nresource:", "\n{{kv.md: resource:}}")
	coordinator := r.startCoordinator("bank_a", "stock")
	r.buildGo()
	r.expectAtomic("steps kv", "alice -30", "-3 apples")

	// The test stops and starts the store in place of systemd.
	store.Terminate(t, syscall.SIGTERM)
	r.run(`systemctl() { :; }; ln stock/kv.db before
		{{kv.md: gavel kv compact}}
		test ! stock/kv.db -ef before`)
	r.start(participant, sidecar)
	coordinator.AwaitResources(t, "stock")
	r.expect("steps kv", "alice -30", "-6 apples")
}
