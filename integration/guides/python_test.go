//go:build soak

package guides

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestPython(t *testing.T) {
	t.Parallel()
	r, python := startDev(t), languages.PythonEnvironment(t, root)
	r.env["PATH"] = filepath.Dir(python) + ":" + r.env["PATH"]
	r.env["PYTHONPATH"] = t.TempDir()
	// pip inverts PIP_NO_BUILD_ISOLATION, so 0 selects the build tools of the environment.
	r.run(`cd "$CLONE"; export PIP_TARGET=$PYTHONPATH PIP_NO_INDEX=1 PIP_NO_BUILD_ISOLATION=0
		export GOBIN=$(mktemp -d)
		{{python.md: pip install}}
		"$GOBIN/gavel" version
		export PIP_TARGET=$(mktemp -d)
		{{sqlalchemy.md: pip install}}
		export PIP_TARGET=$(mktemp -d)
		{{django.md: pip install}}`)
	r.startTLSProxy()
	r.reserveService("http://127.0.0.1:5000")
	r.replace("    ...", "    move(tx)", `("shop", "billing")`, `("bank_a", "bank_b")`,
		`{"shop": db.engine, "billing":`, `{"bank_a": db.engine, "bank_b":`,
		`("shop"`, `("bank_a"`, `register("billing"`, `register("bank_b"`,
		`join("billing"`, `join("bank_b"`)
	// A loaded machine can exceed the timeouts of the guide and of httpx.
	r.replace("timeout=10", "timeout=60", "httpx.Client(", "httpx.Client(timeout=60, ")
	r.copyProgram("python")
	offline := "GAVEL_URL=http://" + testmain.RefusingAddr(t) + " "

	r.expect(offline+"python steps.py use_tls", transferred)
	r.expectAtomic("python steps.py nest_blocks", transferred)
	r.expectAtomic("python steps.py use_asyncio", transferred)
	for _, step := range []string{"commit", "join_plain_session"} {
		r.expectAtomic("python orm.py "+step, "order book; order invoice")
	}
	for _, step := range []string{"use_block", "use_asyncio", "use_sqlmodel", "use_flask"} {
		r.expect("python orm.py "+step, "order book; order invoice")
	}
	r.expect("python steps.py commit_once; python steps.py commit_once", transferred,
		"already committed")
	r.expectAtomic("python steps.py use_other_driver", transferred)
	r.expect("python steps.py publish", `alice -30, message transfers alice {"amount": 30}`)
	r.expectRowLock("python steps.py isolate")
	r.expect("python steps.py execute; python steps.py execute", transferred, "940")
	r.expect("python steps.py serialize", "alice -30")
	r.expect(offline+"python -m pytest test_rollback.py", "", "2 passed")
	r.checkPythonServices()

	const ordered = "order book; order invoice"
	r.env["DJANGO_SETTINGS_MODULE"] = "shop.settings"
	r.expectAtomic("python -m shop block", ordered, "receipt for book")
	r.expect("python -m shop once", ordered)
	r.expectAtomic("python -m shop request", ordered)
	r.env["KEEP_ENGINE"] = "1"
	r.expectAtomic("python -m shop request", ordered)
	r.expect(offline+"python -m django test --keepdb shop.tests", "", "Ran 1 test")
	r.expect(offline+"python -m pytest test_django.py", ordered)
}

// checkPythonServices runs the guide's caller against its service, with WSGI and with ASGI.
func (r *reader) checkPythonServices() {
	r.Helper()
	r.write("service.py", "{{services.md: import Flask}}")
	r.write("transfer.py", "{{services.md: web.post}}")
	for _, server := range []string{
		"{{services.md span: flask --app}}", "uvicorn services:app",
	} {
		service := r.start("python -m "+server+" --port $SERVICE_PORT", "CTRL+C")
		r.runTranscript(".", "{{services.md: $ python}}")
		r.expectChanges(transferred)
		r.expectAtomic("python transfer.py", transferred)
		service.Stop(r.Context(), syscall.SIGKILL)
	}
}
