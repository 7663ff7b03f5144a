// Package versions runs the tests of the adapters on the versions of PostgreSQL, MySQL and MariaDB
// that gavel supports. scripts/install-tools installs the server programs.
package versions
