//go:build integration || soak

package system

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// receiver is an HTTP broker that keeps the payloads.
type receiver struct{ payloads sync.Map }

func startReceiver(t *testing.T) (*receiver, string) {
	r := &receiver{}
	site := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		if body, err := io.ReadAll(req.Body); err == nil {
			r.payloads.Store(string(body), true)
		}
	}))
	t.Cleanup(site.Close)
	return r, site.URL
}

func (r *receiver) has(payload string) bool {
	_, ok := r.payloads.Load(payload)
	return ok
}

// Each connection of gavel gets its password in another way.
func TestRotationUnderLoadLeavesNothingInDoubt(t *testing.T) {
	t.Parallel()
	server := startPrivateServer(t)
	r := rig.New(t, rig.Config{Log: rig.LogInPostgres, Databases: []rig.DatabaseConfig{
		{Name: "a", Server: server}, {Name: "b", Server: server},
		{Name: "m", MariaDB: true, Private: true, Socket: true}}})
	a, b, m := r.Databases[0], r.Databases[1], r.Databases[2]
	gavel, atMariaDB := takeOverLogin(t, a, "gavel"), takeOverLogin(t, m, "gavel")
	runner, keeper := newLogin(t, a, "IN ROLE app"), newLogin(t, r.LogDatabase, "IN ROLE gavel_log")
	log := "file:" + keeper.addFile(t, keeper.url(":%s", r.LogDatabase))
	const byCommand = "&gavel_password_command=cat "
	admin := newLogin(t, a, "SUPERUSER")
	runGavel(t, "init", "outbox",
		"--resource", "a="+admin.url("", a)+byCommand+admin.addFile(t, "%s"),
		"--role", "gavel", "--application", "app", "--apply").wantOK(t)
	execSQL(t, a, publishTransfersSQL)
	messages, broker := startReceiver(t)
	sidecar := startWithSecrets(t, r, "participant", "--name", "b", "--data", t.TempDir(),
		"--postgres", gavel.url("", b)+ownerParameter+byCommand+gavel.addFile(t, "%s"),
		"--sql", runner.url("", b)+"&gavel_password_file="+runner.addFile(t, "%s"))
	c := startWithSecrets(t, r, "coordinator", "--data", log, "--witness", t.TempDir(),
		"--sweep", "500ms",
		"--resource", "a=file:"+gavel.addFile(t, gavel.url(":%s", a)+ownerParameter),
		"--execute", "a="+runner.url("", a)+"&passfile="+runner.addFile(t, "*:*:*:*:%s"),
		"--resource", "b=grpc://"+sidecar.GRPC, "--execute", "b",
		"--resource", "m="+m.ResourceURL()+"&gavel_password_file="+atMariaDB.addFile(t, "%s"),
		"--publish", "*="+broker)
	conn := dialCoordinator(t, c)
	load := r.StartLoad(t.Context(), client.New(conn), 4)
	must(t, r.Ledger.AwaitCommits(t.Context(), 20))
	logins := []*rotatingLogin{atMariaDB, gavel, runner, keeper}
	for range 3 {
		for _, l := range logins {
			l.changePassword(t)
		}
		for _, l := range logins {
			l.writeFiles(t)
		}
		must(t, r.Ledger.AwaitCommits(t.Context(), 20))
		testmain.Await(t, "sessions for SQL are opened again", func() bool {
			return runGavel(t, "exec", "--coordinator", c.GRPC, "a", "SELECT 1", "b",
				"SELECT 1").code == 0
		})
	}
	load.Stop()
	auditAfterRotation(t, r, conn)
	for _, id := range rig.Value[[]int64](t, a, "SELECT array_agg(n) FROM ledger") {
		testmain.Await(t, "each message arrives", func() bool {
			return messages.has(fmt.Sprint(id))
		})
	}
	wantNoSecret(t, c.Current().Get(t, "/metrics"))
}

// publishTransfersSQL makes each transfer send its number as a message.
const publishTransfersSQL = `CREATE FUNCTION publish() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		INSERT INTO gavel.message (topic, payload) VALUES ('ids', NEW.n::text::bytea);
		RETURN NEW; END $$;
	CREATE TRIGGER publish AFTER INSERT ON ledger FOR EACH ROW EXECUTE FUNCTION publish()`

// auditAfterRotation allows errors in the server logs, because logins were rejected.
func auditAfterRotation(t *testing.T, r *rig.Rig, conn rig.Coordinator) {
	t.Helper()
	must(t, r.AwaitNothingPrepared(t.Context()))
	for _, p := range r.Processes() {
		_, err := p.TakeAlarms()
		must(t, err)
	}
	must(t, r.Audit(t.Context(), conn))
}
