package core

import (
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func TestOtherLogRefusesAReadByTheTable(t *testing.T) {
	type looks [][]participant.OtherLog
	connected := []participant.OtherLog{{Log: 9, Connected: true}}
	prepared := []participant.OtherLog{{Log: 9, Connected: true, Prepared: true}}
	for label, c := range map[string]struct {
		a, b      looks
		isRefused bool
	}{
		"at one":         {looks{prepared}, looks{nil}, false},
		"one at each":    {looks{prepared}, looks{{{Log: 8, Connected: true}}}, false},
		"both":           {looks{connected}, looks{connected}, true},
		"orphaned":       {looks{{{Log: 9, Prepared: true}}}, looks{nil}, true},
		"left":           {looks{connected, prepared}, looks{connected, nil}, true},
		"left, finished": {looks{prepared, connected}, looks{connected, nil}, false},
		"left long ago":  {looks{prepared, connected, prepared}, looks{connected, nil, nil}, false},
	} {
		t.Run(label, func(t *testing.T) {
			queues := newDriver(t, 1).core.queues
			var err error
			for i := range c.a {
				queues[0].handleListLogs(participant.Logs{Others: c.a[i], Arrivals: 1}, nil)
				queues[1].handleListLogs(participant.Logs{Others: c.b[i], Arrivals: 1}, nil)
				err = checkOtherLogs(queues)
			}
			if (txn.ReasonOf(err) == txn.ReasonOtherLog) != c.isRefused {
				t.Errorf("the read ends with %v, want a refusal: %v", err, c.isRefused)
			}
		})
	}
}

// TestOtherLogRefusesAHold: unlike a read, a hold is refused for a log at only one database.
func TestOtherLogRefusesAHold(t *testing.T) {
	queues := newDriver(t, 1).core.queues
	queues[0].handleListLogs(
		participant.Logs{Others: []participant.OtherLog{{Log: 9, Connected: true}}}, nil)
	if err := checkNoOtherLog(queues); txn.ReasonOf(err) != txn.ReasonOtherLog {
		t.Errorf("the hold ends with %v, want a refusal", err)
	}
}
