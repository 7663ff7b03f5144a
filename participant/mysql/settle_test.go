//go:build integration || soak

package mysql

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// Settings are those of each session, for the tests.
var Settings = settings

// A position that another question has made durable meanwhile is not told as a lower one than was
// asked for.
func TestPureSettleTellsTheNumber(t *testing.T) {
	r := &Resource{shared: &sqlresource.Resource[*session]{}}
	r.shared.Past.Learn(txn.Position{Timeline: 1, LSN: 9})
	for number, want := range map[uint64]uint64{0: 5, 7: 7, 9: 9} {
		at, err := r.durablePosition(t.Context(), nil, txn.Position{Timeline: 1, LSN: 5}, number)
		if err != nil || at.LSN != want || at.Timeline != 1 {
			t.Errorf("at %+v for %d: %v, want %d", at, number, err, want)
		}
	}
}

func TestPureOnlyADetachedBranchSkipsTheDelay(t *testing.T) {
	const sightTime = time.Millisecond
	for at, want := range map[xabranch.Seen]time.Duration{
		{HasRow: true}:  0,
		{HasRow: false}: xabranch.Settle + sightTime,
		{HasRow: true, Row: xabranch.Row{Connection: 7}}: xabranch.Settle + sightTime,
	} {
		if got := settleDelay(at, sightTime); got != want {
			t.Errorf("delay %v for %+v, want %v", got, at, want)
		}
	}
}
