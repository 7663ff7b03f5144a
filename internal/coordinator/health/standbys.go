package health

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// checkStandbys returns the advisory about lost standbys, if there are any. The addresses come from
// the network, so only the details have them.
func (e *evaluation) checkStandbys() []Incident {
	if len(e.LostStandbys) == 0 {
		return nil
	}
	i := Incident{Alert: StandbyLost, State: Warning, Command: e.databaseCommand("doctor")}
	var longest time.Duration
	for _, addr := range slices.Sorted(maps.Keys(e.LostStandbys)) {
		longest = max(longest, e.LostStandbys[addr])
		i.addDetail("%s disconnected without an orderly stop; restart or replace it", addr)
	}
	data := dataSafe + ", but no standby is left to take over"
	if e.Standbys > 0 {
		data = dataSafe + ", and another standby can take over"
	}
	return []Incident{e.completeIncident(i, longest, describeLost(len(e.LostStandbys)), data)}
}

func describeLost(standbys int) string {
	if standbys == 1 {
		return "1 standby is lost"
	}
	return fmt.Sprintf("%d standbys are lost", standbys)
}
