//go:build integration || soak

package httptx_test

import (
	"net/http"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// The files grpc_* and connect_* test grpctx and connecttx. The three transports call each other's
// services, so they share this binary.
func TestMain(m *testing.M) {
	testmain.Run(m, append(banktest.Servers(), banktest.ShareCoordinator(),
		testmain.After(http.DefaultClient.CloseIdleConnections))...)
}
