//go:build integration || soak

package main

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m, banktest.Servers()...) }

func TestAlicePaysUntilSheHasNothing(t *testing.T) {
	w := banktest.New(t)
	b := pgxtx.New("bank_b", banktest.Pool(t, banktest.B))
	if err := payOften(t.Context(), w.Client, w.A, b); err != nil {
		t.Fatal(err)
	}
	if err := payOften(t.Context(), w.Client, w.A, b); !errors.Is(err, pgxtx.ErrRows) {
		t.Errorf("without money: %v", err)
	}
	w.Want(0, 200)
}
