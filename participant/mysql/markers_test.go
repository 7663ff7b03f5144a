//go:build integration || soak

package mysql_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// MariaDB would turn a list of 1,000 IDs into a subquery, and scan the table.
func TestManyMarkersAreRemovedBesideAnOpenMarker(t *testing.T) {
	s := startServer(t, "many-markers")
	w := delegateWorld{s, openResource(t, config(s)), newFence()}
	w.mark(t)
	var ids []txn.ID
	var rows []string
	for range 2000 {
		id := newName().ID()
		ids, rows = append(ids, id), append(rows, fmt.Sprintf("('%s', CRC32('bank'), '0100')", id))
	}
	connect(t, s, "root", "bank").run("INSERT INTO gavel.marker VALUES " + strings.Join(rows, ", "))
	w.mark(t)
	if err := w.RemoveMarkers(t.Context(), w.fence, ids); err != nil {
		t.Fatal(err)
	}
	if left := w.list(t).Markers; len(left) > 0 {
		t.Errorf("%d markers stay beside an uncommitted marker", len(left))
	}
}
