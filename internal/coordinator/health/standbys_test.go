package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

func TestLostStandbysChangeTheHeadlineButNotTheState(t *testing.T) {
	f := health.Facts{Role: health.RoleOwner,
		LostStandbys: map[string]time.Duration{"g2:7440": time.Minute, "g3:7440": time.Hour}}
	r := health.Evaluate(f, health.Report{})
	if r.State != health.OK || len(r.Incidents) > 0 ||
		r.Headline() != "The owner is well, but 2 standbys are lost." {
		t.Errorf("%s %+v", r.Headline(), r)
	}
	if strings.Contains(fmt.Sprint(r.Redact()), "g2") || !strings.Contains(fmt.Sprint(r), "g2") {
		t.Errorf("only the full report must have addresses: %+v, %+v", r, r.Redact())
	}
	f.Log.Full = "no space"
	if got := health.Evaluate(f, r).Headline(); got != "2 things need you." {
		t.Errorf("with an incident: %s", got)
	}
	f.Role = health.RoleStandby
	if r = health.Evaluate(f, r); r.LostStandbys > 0 || len(r.Advisories) > 0 {
		t.Errorf("a deposed owner reports its former standbys: %+v", r)
	}
}
