//go:build soak

package guides

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestTypeScript(t *testing.T) {
	t.Parallel()
	r := startDev(t)
	languages.TypeScriptClient(t, root) // The guide's commands run offline.
	r.env["LIBRARIES"] = languages.NodeModules(t, root, "driver")
	r.env["STOCK"] = languages.NodeModules(t, root, "stock")
	// A link to the working tree stands in for the clone.
	r.replace("git clone https://github.com/gavel-tx/gavel", `ln -s "$CLONE" gavel`)
	r.run(`echo {} >package.json; export npm_config_offline=true npm_config_cache=$PWD/cache
		export GOBIN=$PWD/bin
		{{typescript.md: npm install}}
		bin/gavel version
		ln -s "$LIBRARIES"/* "$STOCK"/{express,@nestjs,rxjs} node_modules`)
	r.startTLSProxy()
	r.reserveService("http://stock")
	r.replace(`["orders"]`, `["bank_a"]`, "{ stock:", "{ bank_b:")
	r.copyProgram("node")
	offline := "GAVEL_URL=http://" + testmain.RefusingAddr(t) + " "

	// A loaded machine can exceed the guide's timeout.
	r.replace("timeout: 5000", "timeout: 50000")
	r.write("transfer.mjs", "{{typescript.md: import pg}}")
	r.expectAtomic("node transfer.mjs", transferred)

	r.expect(offline+"node steps.mjs useTLS", transferred)
	r.expect("node steps.mjs publish", `message reports nightly {"total":2000}`)
	r.expect("node steps.mjs isolate", "")
	r.expect("node steps.mjs useOtherDriver", "alice -30")
	r.expect("node steps.mjs execute; node steps.mjs execute", transferred, "940")
	r.expect("node steps.mjs commitOnce; node steps.mjs commitOnce", transferred)

	r.write("orm.mjs", "{{typescript-applications.md: new EntitySchema}}")
	r.runTranscript(".", "{{typescript-applications.md: $ node}}")
	r.expectChanges(transferred)
	r.expectAtomic("node orm.mjs", transferred)
	r.expectAtomic("node nest.mjs", transferred)
	r.expect("node steps.mjs leave", "order audit; order cache")
	r.expect(offline+`"$STOCK/.bin/jest" --cacheDirectory cache --config `+
		`'{"transform": {}, "testTimeout": 60000, "roots": ["tests"]}'`, "", "2 passed")
	for _, framework := range []string{"http", "express", "fastify"} {
		r.expectAtomic("node services.mjs "+framework, "order book; bob +30")
	}
}
