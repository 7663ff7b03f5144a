package scrape

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// Health reads the coordinator's verdict.
func (c *Client) Health(ctx context.Context) (health.Report, error) {
	var r health.Report
	body, err := c.Do(ctx, http.MethodGet, "/statusz", "")
	if err == nil {
		r.State = health.Unknown // unless the answer has one
		err = json.Unmarshal(body, &r)
	}
	if err != nil {
		return health.Report{}, fmt.Errorf("read the verdict: %w", err)
	}
	return r, nil
}

func (c *Client) isOwner() bool { return c.Metrics.Sum("gavel_log_owner") == 1 }

// describeIdle says why a coordinator that answers decides nothing.
func (c *Client) describeIdle() string {
	if c.Metrics.Where("alert", string(health.NoOwner)).Sum("gavel_health_incident") > 0 {
		return "this coordinator cannot use its log"
	}
	return "this coordinator is a standby"
}

// Process is one of the coordinators that were asked.
type Process struct {
	Address string      `json:"address"`
	Role    health.Role `json:"role"`
	// Error is why it gave no verdict.
	Error string `json:"error,omitempty"`
	// IsUnasked is set if its address was wrong or unknown. The coordinator may be healthy.
	IsUnasked bool `json:"-"`
}

// Verdict asks all coordinators, and returns the report of the one that knows most: the owner that
// decides, else one that says why none does, else a standby. The error is one of the command line.
// If reach.IsMismatch holds for the error, the other results are still set.
func (c *Coordinators) Verdict(
	ctx context.Context, now time.Time,
) (best health.Report, asked []Process, err error) {
	all, err := c.ScrapeAll(ctx)
	if err != nil {
		return best, nil, err
	}
	var why []string
	var ofStandbys []health.Incident
	for _, one := range all {
		var r health.Report
		if one.Err == nil {
			r, one.Err = one.Health(ctx)
		}
		one.Close()
		p := Process{Address: one.Addr, Role: r.Role, IsUnasked: reach.IsMismatch(one.Err)}
		if one.Err != nil {
			p.Error = one.Err.Error()
			why = append(why, one.Addr+": "+p.Error)
		} else if rankSource(r) > rankSource(best) {
			best = r
		}
		if r.Role == health.RoleStandby {
			ofStandbys = append(ofStandbys, listOwnIncidents(r, one.Addr)...)
		}
		asked = append(asked, p)
	}
	if best.Role == health.RoleOwner {
		best.AddIncidents(ofStandbys...)
	}
	if best.Role == health.RoleOwner || len(best.Incidents) > 0 {
		return best, asked, nil
	}
	err = explainMismatches(all)
	if best.At.IsZero() {
		best = c.NoAnswer(cmp.Or(err, errors.New(strings.Join(why, "; "))), now)
	}
	return best, asked, err
}

// listOwnIncidents returns those of a standby that its owner cannot know.
func listOwnIncidents(r health.Report, addr string) (own []health.Incident) {
	for _, i := range r.Incidents {
		if i.Alert == health.StandbyNotReady || i.Alert == health.CertificateExpires {
			i.Text = addr + ": " + i.Text
			own = append(own, i)
		}
	}
	return own
}

// NoAnswer is the verdict on coordinators that cannot be asked.
func (c *Coordinators) NoAnswer(err error, now time.Time) health.Report {
	why := exit.Classify(err).What
	if reach.IsMismatch(err) {
		return health.Report{State: health.Unknown, At: now, Incidents: []health.Incident{{
			Alert: health.HealthUnknown, State: health.Unknown, Since: now, Details: []string{why},
			Command: []string{"gavel", "status", "--http", "ADDRESS"},
			Text:    "The coordinator was not asked, and may be healthy."}}}
	}
	f := health.Facts{Now: now, NoAnswer: why}
	if file := c.File(); file != "" {
		f.Flags = []string{"--config", file}
	}
	return health.Evaluate(f, health.Report{})
}

func rankSource(r health.Report) int {
	switch {
	case r.At.IsZero():
		return 0
	case r.IsDeciding():
		return 3
	case len(r.Incidents) > 0:
		return 2
	}
	return 1
}
