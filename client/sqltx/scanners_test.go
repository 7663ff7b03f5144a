//go:build integration || soak

package sqltx_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// A scanner with quadratic time would exceed the test's timeout. The test must not be parallel,
// because it reads the allocations of the process.
func TestScannersNeedLittleMemoryForLargeTexts(t *testing.T) {
	const size = 16 << 20
	fill := func(part string) string { return strings.Repeat(part, size/len(part)) }
	document := fill(`{"a":"it''s \\\"; b"},`)
	for name, text := range map[string]string{
		"literal":       "INSERT INTO t VALUES ('" + document + "')",
		"setting":       "SET LOCAL app.document = '" + document + "'",
		"escape string": "LOCK t; SELECT E'" + document + "'",
		"comment":       "/* " + fill("/* */") + " */ SELECT 1",
		"line comments": fill("-- a\n") + "SELECT 1",
		"identifier":    `SHOW "` + fill(`a""`) + `"`,
		"dollar quotes": "SET a = $x$" + fill("$a$ '") + "$x$",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		sqltx.ScanText(text)
		pgopening.PrecedesSnapshot(text)
		runtime.ReadMemStats(&after)
		if bytes := after.TotalAlloc - before.TotalAlloc; bytes > 2*size {
			t.Errorf("%s: the scanners have allocated %d MiB", name, bytes>>20)
		}
	}
}
