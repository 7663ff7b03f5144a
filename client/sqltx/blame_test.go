//go:build integration || soak

package sqltx_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
)

// TestErrorNamesResource: whatever a function makes of the error of a statement, the transaction's
// error says at which database it was, and tells the code once.
func TestErrorNamesResource(t *testing.T) {
	bank, shop := newBank(t), newShop(t)
	for _, at := range []struct {
		resource, code, text string
		arg                  int
		client               *client.Client
		db                   *sqltx.DB
	}{
		{"bank_b", "23514", credit, -200, bank.Client, bank.SQLB},
		{"stock", "23000", take, 200, shop.client, shop.stock},
	} {
		for name, end := range map[string]func(error) error{
			"returned":       func(err error) error { return err },
			"wrapped":        func(err error) error { return fmt.Errorf("pay: %w", err) },
			"ignored":        func(error) error { return nil },
			"in other words": func(error) error { return errors.New("payment failed") },
		} {
			if at.resource == "stock" && !errors.Is(end(errPoor), errPoor) {
				continue // At MariaDB, a function can handle a failed statement.
			}
			t.Run(at.resource+"/"+name, func(t *testing.T) {
				err := at.client.InTx(t.Context(), func(ctx context.Context) error {
					_, err := at.db.ExecContext(ctx, at.text, at.arg)
					return end(err)
				})
				a := wantAborted(t, err)
				if a.Resource != at.resource || a.SQLState != at.code {
					t.Errorf("resource %q, SQLSTATE %q", a.Resource, a.SQLState)
				}
				if text := err.Error(); strings.Count(text, at.code) != 1 {
					t.Errorf("the code is not told once: %s", text)
				}
			})
		}
	}
}
