//go:build integration || soak

package clients

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestJavaPoolsAndOptions checks routers, factories, embedded databases and idempotency keys.
func TestJavaPoolsAndOptions(t *testing.T) {
	t.Parallel()
	newJTASuite(t).checkPools(t, "boot3")
}

func (s jtaSuite) checkPools(t *testing.T, boot string) {
	standby := testdb.StartPostgres(t, newServerConfig(s.w.server))
	url := languages.JDBC(t, dsn(fmt.Sprint("127.0.0.1:", standby.Port()), bankA))
	path := append(s.shop(t, boot), languages.JavaLibraries(t, root, boot+",embedded")...)
	publisher, subscriber := startSubscription(t)
	s.mustRun(t, path, junit("-Dstandby="+url, "-Doutage="+s.startOutageGateway(t),
		"-Dpublisher="+publisher, "-Dsubscriber="+subscriber,
		"RouterChecks", "OptionChecks", "EmbeddedChecks", "OwnFactoryChecks", "LateLockChecks")...)
}

// startSubscription returns the JDBC URLs of two databases. One of their two tables is replicated.
func startSubscription(t *testing.T) (publisher, subscriber string) {
	srv := testdb.StartPostgres(t, pghost.Config{Name: "logical",
		Settings: map[string]string{"wal_level": "logical"}})
	testdb.Exec(t, srv, "postgres", "CREATE ROLE clerk LOGIN PASSWORD 'clerk'")
	create := func(database string) string {
		testdb.CreateDatabase(t, srv, database)
		testdb.Exec(t, srv, database, `CREATE TABLE copied (); CREATE TABLE sharded ();
			GRANT ALL ON copied, sharded TO clerk`)
		return fmt.Sprintf("jdbc:postgresql://127.0.0.1:%d/%s?user=clerk&password=clerk",
			srv.Port(), database)
	}
	publisher, subscriber = create("publisher"), create("subscriber")
	testdb.Exec(t, srv, "publisher", "CREATE PUBLICATION p FOR TABLE copied")
	// Within one server, CREATE SUBSCRIPTION would wait for itself if it created the slot.
	testdb.Exec(t, srv, "publisher", "SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
	testdb.Exec(t, srv, "subscriber", `REVOKE ALL ON FUNCTION pg_control_system FROM PUBLIC;
		CREATE SUBSCRIPTION s CONNECTION '`+srv.TCPDSN("publisher")+`' PUBLICATION p
		WITH (create_slot = false, enabled = false)`)
	return publisher, subscriber
}

// startOutageGateway returns the URL of a coordinator that has lost contact with bank_b.
func (s jtaSuite) startOutageGateway(t *testing.T) string {
	owner, err := s.w.awaitOwner()
	if err != nil {
		t.Fatal(err)
	}
	target := s.w.Coordinators[owner].URL()
	var outage exchange
	refuseForOutage(&outage)
	return s.w.startServer(func(out http.ResponseWriter, r *http.Request) {
		body, readErr := io.ReadAll(r.Body)
		if bytes.Contains(body, []byte(`"`+bankB+`"`)) {
			outage.reply.ServeHTTP(out, r)
			return
		}
		status, answer, err := s.w.send(r.Context(), r.Method, target+r.URL.Path, body)
		if err := errors.Join(readErr, err); err != nil {
			http.Error(out, err.Error(), http.StatusBadGateway)
			return
		}
		out.WriteHeader(status)
		_, _ = out.Write(answer) // The client reports a lost response.
	}).URL
}
