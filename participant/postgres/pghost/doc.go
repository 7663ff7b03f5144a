// Package pghost runs private PostgreSQL servers for gavel's demos and tests. It is not for
// production: connect to your own server with participant/postgres instead. For a coordinator in an
// application's tests, use client/gaveltest.
//
// The package uses the host's PostgreSQL binaries, or installs them with apt. It never touches a
// cluster that it did not create:
//
//	inst, err := pghost.Ensure(ctx, os.Stderr)             // find, else install
//	srv, err := inst.Start(ctx, pghost.Config{Name: "bank_a"})
//	defer srv.Stop(context.Background())
//	pool, err := pgxpool.New(ctx, srv.DSN("postgres"))
//
// Each server has its own directory for data, socket and log. Only the caller's user can access the
// Unix socket. The TCP port on 127.0.0.1 needs a random password, because all local users can reach
// it. fsync is on, so acknowledged commits survive [Server.Kill] and [Server.Restart].
//
// PostgreSQL refuses to run as root. If the caller is root, servers run as postgres or nobody.
//
// If another process takes the port, the new server exits, and clients would reach that process. So
// Start checks that the connection reports the system identifier of the data directory.
//
// On Linux, the kernel stops a server when its parent process dies. The next Start on the host
// removes the leftover directory.
package pghost
