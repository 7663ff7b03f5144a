//go:build integration || soak

package dev

import (
	"context"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// RunWithoutPostgres is the command on a machine that has no PostgreSQL, at free ports.
func RunWithoutPostgres(ctx context.Context, io ui.IO, nodes int, data string) error {
	free := address{addr: "127.0.0.1:0"}
	return options{nodes: nodes, data: data, grpc: free, http: free,
		findPostgres: func() (pghost.Installation, error) {
			return pghost.Installation{}, pghost.ErrNoPostgres
		}}.run(ctx, io)
}
