// Package dbserver runs private database servers on this host, for tests and demonstrations. What
// is particular to a database is in its faces: participant/postgres/pghost for PostgreSQL,
// participant/mysql/mariahost for MariaDB and MySQL.
//
// A server has its own directory, for its data, its socket and its log. It runs as another
// user if the caller is root, because databases refuse to run as root.
//
// A server ends with its parent: the kernel signals it when the thread that started it dies, and
// that thread is kept until the server has ended. The directory that it leaves is removed by the
// next server of its kind that is started on this host.
package dbserver
