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
func TestJavaPoolsAndOptions(t *testing.T) { newJTASuite(t).checkPools(t, "boot3") }

func (s jtaSuite) checkPools(t *testing.T, boot string) {
	// A standby needs at least the limits of its primary.
	standby := testdb.StartPostgres(t, pghost.Config{Name: "standby", StandbyOf: server,
		Settings: map[string]string{"max_connections": "900", "max_prepared_transactions": "900"}})
	url := languages.JDBC(t, dsn(fmt.Sprint("127.0.0.1:", standby.Port()), bankA))
	path := append(s.shop(t, boot), languages.JavaLibraries(t, root, boot+",embedded")...)
	s.mustRun(t, path, junit("-Dstandby="+url, "-Doutage="+s.startOutageGateway(t),
		"RouterChecks", "OptionChecks", "EmbeddedChecks", "OwnFactoryChecks", "LateLockChecks")...)
}

// startOutageGateway returns the URL of a coordinator that has lost contact with bank_b.
func (s jtaSuite) startOutageGateway(t *testing.T) string {
	owner, err := s.w.awaitOwner()
	if err != nil {
		t.Fatal(err)
	}
	target := s.w.coordinators[owner].Load().URL()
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
