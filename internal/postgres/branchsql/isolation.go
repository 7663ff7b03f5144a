package branchsql

// LocalCommitLock has the keys of an advisory lock. A serializable branch that commits without
// PREPARE holds it in shared mode from its mark to its end. The first key is negative, so it cannot
// collide with a branch tag.
const LocalCommitLock = "-1835102827, 0"

// The statements that import a snapshot. CheckSnapshot fails with SQLSTATE 42704.
const (
	ImportSnapshot = `SET TRANSACTION SNAPSHOT $1`
	CheckSnapshot  = `SELECT pg_catalog.current_setting('gavel.snapshot_is_from_another_server')
		WHERE pg_catalog.pg_current_snapshot()::text <> $1`
)

var isolating = []Constant{
	{Name: "IMPORT_SNAPSHOT", Text: ImportSnapshot,
		Doc: "Takes the name of a snapshot. It must precede the transaction's first query."},
	{Name: "CHECK_SNAPSHOT", Text: CheckSnapshot,
		Doc: "Takes the text of the imported snapshot, and fails if the snapshot differs."},
	{Name: "INSERT_MARK", Text: `SELECT gavel.insert_mark(false)`,
		Doc: "Returns the mark for a serializable branch's vote. It precedes CHECK."},
}
