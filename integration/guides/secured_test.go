//go:build integration || soak

package guides

import (
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestSecured follows the security guide. Before access is revoked, it switches to sidecars as
// their guide describes.
func TestSecured(t *testing.T) {
	t.Parallel()
	r := newSetupReader(t, "")
	r.addPostgres("A")
	r.addPostgres("B")
	blocks := r.readBlocks("operations/security.md", 10, r.ports...)
	grant, configure, start, transfer := blocks[1], blocks[2], blocks[3], blocks[4]
	asStranger, asApp, renew, revoke, list := blocks[5], blocks[6], blocks[7], blocks[8], blocks[9]
	r.apply = blocks[0]
	r.applyAndRestart()
	r.shell(r.tables, 0, "")
	variables := r.shell(grant+configure+"echo CONFIG=$CONFIG CERTS=$CERTS", 0, "")
	for variable := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(variable, "=")
		r.env[name] = value
	}

	coordinator := r.startCoordinator(start)
	r.shell(transfer, 0, "COMMITTED")
	r.shell(asStranger, 4, `no rule allows "billing" anything`)
	r.shell(asApp, 4, `"app" may not call`)
	r.wantBalances("70", "30")
	coordinator.Terminate(t, syscall.SIGTERM)

	r.startWithSidecars()
	r.shell(renew+transfer, 0, "COMMITTED")
	r.wantBalances("40", "60")
	r.shell(list+revoke, 0, "")
	r.awaitOutput(list, `no rule allows "app"`)
	r.shell(list, 4, "")
}

func (r *setupReader) startWithSidecars() {
	r.Helper()
	var ports []string
	for _, port := range []string{"7450", "7451", "7460", "7461"} {
		ports = append(ports, ":"+port, strings.TrimPrefix(testmain.ReservedAddr(r.T), "127.0.0.1"))
	}
	blocks := r.readBlocks("operations/sidecars.md", 3, ports...)
	r.exportSetting("COORD_A", "bank_a")
	r.exportSetting("COORD_B", "bank_b")
	certificate, sidecars, _ := strings.Cut(blocks[0], "\n")
	r.shell(certificate, 0, "")
	for command := range strings.SplitSeq(strings.TrimSuffix(sidecars, "&\n"), "&\n") {
		r.startCommand(command)
	}
	r.startCoordinator(blocks[1])
	r.shell(blocks[2], 0, "")
}
