// Package mariahost runs private MariaDB or MySQL servers for gavel's own tests. It is public only
// for compatibility. To test an application, use client/gaveltest with your own server instead.
//
// The package uses the installed server programs and never touches a server that it did not create.
// It starts MySQL if the PATH has mysqld but no mariadbd:
//
//	inst, err := mariahost.Find()
//	srv, err := inst.Start(ctx, mariahost.Config{Name: "stock"})
//	defer srv.Stop(context.Background())
//	db, err := sql.Open("mysql", srv.DSN("root", ""))
//
// Each server has its own directory for data, socket and log. It listens only on a Unix socket,
// which the calling user and root can access. Acknowledged writes survive [Server.Kill] and
// [Server.Restart].
//
// If the caller is root, its servers run as the user mysql, or as an unprivileged user, because
// both databases refuse to run as root. On Linux, a server terminates with its parent process.
package mariahost
