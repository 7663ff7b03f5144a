package sqltx

import (
	"context"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
)

// EndSession ends the session of a branch whose connection had this number.
func EndSession(ctx context.Context, db *DB, b *xabranch.Branch, number uint64) {
	s := &mariaSession{db: db, xa: b, ctx: ctx}
	s.seat.Session = uint32(number)
	s.endSession()
}

// Spare lends a connection although the pool is full.
var Spare = (*DB).spareConnLender

// ScanText runs all scanners of this package.
func ScanText(text string) {
	mySQL.controlKeyword(text)
	PostgreSQL.controlKeyword(text)
	isReadStatement(text)
	readsDiagnostics(text)
	mayCallProcedure(text)
	pglocal.MayConcernHelpers(text)
	xabranch.MayEnd(text)
}
