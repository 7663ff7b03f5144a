//go:build integration || soak

package faults_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// counter is the content of workload.CounterSchema. The updates are ordered by value.
type counter struct {
	value   int64
	updates []counterUpdate
}

type counterUpdate struct{ N, Value int64 }

func (s *scenario) readCounter(database int) counter {
	d := s.Databases[database]
	// CollectRows returns the error.
	rows, _ := d.Admin.Query(s.ctx, "SELECT n, value FROM counter_history ORDER BY value, n")
	updates, err := pgx.CollectRows(rows, pgx.RowToStructByPos[counterUpdate])
	s.must(err)
	return counter{rig.Value[int64](s.t, d, "SELECT value FROM counter"), updates}
}

// compareCounters returns the first difference, or "". A transfer locks both counters until it
// ends, so the databases must agree on the order of the updates.
func compareCounters(a, b counter) string {
	for i, c := range []counter{a, b} {
		var last int64
		for _, update := range c.updates {
			if update.Value <= last {
				return fmt.Sprintf("counter %d went from %d to %d", i, last, update.Value)
			}
			last = update.Value
		}
		if last != c.value {
			return fmt.Sprintf("counter %d is %d, but its last update wrote %d", i, c.value, last)
		}
	}
	for i := range min(len(a.updates), len(b.updates)) {
		if a.updates[i] != b.updates[i] {
			return fmt.Sprintf("update %d is %+v and %+v", i, a.updates[i], b.updates[i])
		}
	}
	if len(a.updates) != len(b.updates) {
		return fmt.Sprintf("%d and %d updates", len(a.updates), len(b.updates))
	}
	return ""
}

func TestCountersAreCompared(t *testing.T) {
	count := func(transfers ...int64) (c counter) {
		for _, n := range transfers {
			c.value++
			c.updates = append(c.updates, counterUpdate{n, c.value})
		}
		return c
	}
	lostUpdate, unrecorded := count(7, 8), count(7, 8)
	lostUpdate.updates[1].Value = 1
	unrecorded.value++
	for want, pair := range map[string][2]counter{
		"":                {count(7, 8, 9), count(7, 8, 9)},
		"update 0":        {count(7, 8), count(8, 7)},
		"update 1":        {count(7, 8, 9), count(7, 9)},
		"2 and 1 updates": {count(7, 8), count(7)},
		"from 1 to 1":     {lostUpdate, lostUpdate},
		"counter 1 is 3":  {count(7, 8), unrecorded},
	} {
		got := compareCounters(pair[0], pair[1])
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
