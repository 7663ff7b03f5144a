// Package pooler tests transactions of applications whose connections lead through pgbouncer: each
// of its modes with each way in which pgx sends statements. docs/reference/databases.md has the
// result as a table.
package pooler
