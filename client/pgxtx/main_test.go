package pgxtx_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// The servers of bank_a and bank_b.
var srvA, srvB *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, append(banktest.Servers(), testmain.Setup(func(s *testmain.Shared) error {
		srvA, srvB = banktest.A, banktest.B
		// Only bank_a can keep markers, notifications and messages.
		return srvB.Exec(s.Context(), "postgres",
			`DROP TABLE gavel.marker, gavel.outbox, gavel.message, gavel.received`)
	}))...)
}
