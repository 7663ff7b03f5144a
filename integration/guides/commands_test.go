//go:build integration || soak

package guides

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// expectNotification runs a script that must notify the channel "jobs" of bank_a.
func (r *reader) expectNotification(script, payload string) {
	r.Helper()
	r.exec(r.banks[0], "LISTEN jobs")
	r.run(script)
	ctx, cancel := context.WithTimeout(r.Context(), testmain.Timeout)
	defer cancel()
	got, err := r.banks[0].WaitForNotification(ctx)
	if err != nil || got.Payload != payload {
		r.Errorf("the notification is %+v (%v), want %q", got, err, payload)
	}
}

func TestShellAndSQL(t *testing.T) {
	t.Parallel()
	r := startDev(t)
	r.replace("/usr/local/bin/report", "./send-mail")
	r.write("send-mail", `#!/bin/sh -e
		{{locks.md span: gavel lock ls}}
		psql "$BANK_A" -c "INSERT INTO orders (item) SELECT 'mail' WHERE $GAVEL_LOCK_TOKEN > 0"`)
	for range 2 {
		r.expect("{{locks.md: gavel lock nightly-report}}", "order mail", "nightly-report")
	}
	r.expect("{{locks.md: --at-least}}; ! {{locks.md: --at-least}}", "order mail")

	r.expect(formatPSQL("BANK_A", "{{messages.md: gavel.message}}"), "message orders alice text")
	receive := formatPSQL("BANK_B", "{{messages.md: gavel.received}}")
	r.run(receive, "INSERT 0 1")
	r.run(receive, "INSERT 0 0")
	r.expectNotification(formatPSQL("BANK_A", "{{messages.md: gavel.outbox}}"), "text")
	r.expectNotification(formatPSQL("BANK_A", `BEGIN; {{messages.md: SET LOCAL}};
		SELECT pg_notify('jobs', 'job'); PREPARE TRANSACTION 'job'; COMMIT PREPARED 'job'`), "job")

	// pgjdbc names an XA branch FORMAT_GTRID_BQUAL.
	r.run(formatPSQL("BANK_A", `BEGIN; PREPARE TRANSACTION '131077_YQ==_Yg==';
		{{jta.md: pg_prepared_xacts}}
		ROLLBACK PREPARED '131077_YQ==_Yg=='`), "bank|131077_YQ==_Yg==|")
}

// TestRelay starts with a Kafka that is down, and then delivers to HTTP. The package
// integration/libraries has the real brokers.
func TestRelay(t *testing.T) {
	t.Parallel()
	var received sync.Map
	broker := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, in *http.Request) {
		body, err := io.ReadAll(in.Body)
		if err != nil {
			t.Error(err)
		}
		received.Store(in.URL.Path, string(body))
	}))
	t.Cleanup(broker.Close)
	r, kafka := newReader(t), testmain.RefusingAddr(t)
	r.replace("kafka1:9092", kafka, "/etc/gavel/coordinator.yaml", settingsFile, " ID", ` "$ID"`)
	r.env["NATS"] = broker.URL + "/others"
	r.initBank("")
	r.editSettings("\nresource:", "\n{{messages.md: publish:}}\nresource:")
	coordinator := r.startCoordinator("bank_a")

	r.run(formatPSQL("BANK_A", `{{messages.md: gavel.message}};
		INSERT INTO gavel.message (topic, payload) VALUES ('news', 'other text')`))
	r.awaitNoRows(r.banks[0], "SELECT topic FROM gavel.message WHERE attempts = 0")
	r.run("{{messages.md: gavel outbox ls}}", "orders", kafka)
	r.env["ID"] = r.query(r.banks[0], "SELECT id::text FROM gavel.message")
	r.run("{{messages.md span: gavel outbox retry}} --config " + settingsFile)
	r.expect("{{messages.md span: gavel outbox drop}} --config "+settingsFile, "")

	coordinator.Terminate(t, syscall.SIGTERM)
	r.run(formatPSQL("BANK_A", "{{messages.md: gavel.message}}"))
	r.editSettings("kafka://"+kafka, broker.URL+"/orders")
	r.startCoordinator("bank_a")
	r.awaitNoRows(r.banks[0], "SELECT topic FROM gavel.message")
	for path, want := range map[string]string{"/orders": "text", "/others": "other text"} {
		if got, _ := received.Load(path); got != want {
			t.Errorf("%s has received %v, want %q", path, got, want)
		}
	}
}
