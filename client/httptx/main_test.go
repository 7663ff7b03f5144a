//go:build integration || soak

package httptx_test

import (
	"net/http"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Run(m, append(banktest.Servers(),
		testmain.After(http.DefaultClient.CloseIdleConnections))...)
}
