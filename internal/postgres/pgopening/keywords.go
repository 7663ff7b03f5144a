// Code generated from internal/postgres/branchsql. DO NOT EDIT.

package pgopening

var leadWords = []string{
	"SET",
	"RESET",
	"BEGIN",
	"START",
	"SHOW",
	"LOCK",
	"SAVEPOINT",
	"RELEASE",
	"FETCH",
	"MOVE",
	"NOTIFY",
	"LISTEN",
	"UNLISTEN",
	"CHECKPOINT",
}

var modeWords = []string{
	"SET",
	"RESET",
	"BEGIN",
	"START",
}

var modeNames = []string{
	"TRANSACTION",
	"ISOLATION",
	"DEFERRABLE",
	"WRITE",
}
