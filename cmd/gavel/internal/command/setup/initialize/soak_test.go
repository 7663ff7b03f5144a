//go:build soak

package initialize_test

import (
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/txn"
)

func TestMoreResourcesThanOneTransactionHolds(t *testing.T) {
	s := newSite(t, "300")
	s.configure("max_connections", "300")
	args := []string{"--apply"}
	for i := range txn.MaxBranches + 1 {
		name := fmt.Sprintf("db%02d", i)
		s.exec("postgres", "CREATE DATABASE "+name)
		args = append(args, s.resource(name))
	}
	s.init(append(args, "--application=app")...).Want(t, exit.OK, trialPassed+"db00, ", "db64.")
	s.removeGavel(args...).Want(t, exit.OK, "drop     role gavel and")
}
