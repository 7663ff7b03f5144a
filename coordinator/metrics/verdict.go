package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// verdictDescs describe the metrics of a health.Report.
type verdictDescs struct {
	state, incident, failures, usual, overdue, waiting, oldest, dead, lost *prometheus.Desc
}

func newVerdictDescs() verdictDescs {
	return verdictDescs{
		state: desc("health_state", "The verdict of console, status, top and check: 0 all is "+
			"well, 1 warning, 2 critical, 3 unknown, as at a standby."),
		incident: desc("health_incident", "1 for each incident and each of its resources; the "+
			"state is warning, critical or unknown.", "alert", "resource", "state"),
		failures: desc("failure_ratio",
			"Share of the latest transactions that failed, ignoring applications' own rollbacks."),
		usual: desc("failure_ratio_usual",
			"Share of transactions that usually fail; absent until it is known."),
		overdue: desc("overdue_branches", "Prepared branches of this log that are older than "+
			"5 seconds, or wait for a resource that is down or for an operator.", "resource"),
		waiting: desc("messages_waiting", "Messages in the outbox that are still to be sent, "+
			"counted up to 100,000 over all topics.", "resource", "topic"),
		oldest: desc("messages_oldest_age_seconds",
			"Seconds that the first message of the topic has waited.", "resource", "topic"),
		dead: desc("messages_dead", "Messages that a broker has refused, and that are not sent "+
			"until an operator retries them.", "resource", "topic"),
		lost: desc("standbys_lost", "Standbys that left this owner without an orderly stop, and "+
			"were not replaced."),
	}
}

func (d verdictDescs) describe(ch chan<- *prometheus.Desc) {
	for _, one := range []*prometheus.Desc{d.state, d.incident, d.failures, d.usual, d.overdue,
		d.waiting, d.oldest, d.dead, d.lost} {
		ch <- one
	}
}

func (d verdictDescs) collect(r health.Report, ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(d.state, float64(r.State))
	// Deduplicate the series: two incidents, e.g. for two certificates, can have equal labels.
	series := map[[3]string]bool{}
	for _, i := range r.Incidents {
		resources := i.Resources
		if len(resources) == 0 {
			resources = []string{""}
		}
		for _, name := range resources {
			series[[3]string{string(i.Alert), name, i.State.String()}] = true
		}
	}
	for labels := range series {
		gauge(d.incident, 1, labels[:]...)
	}
	if r.Role != health.RoleOwner {
		return
	}
	gauge(d.lost, float64(r.LostStandbys))
	gauge(d.failures, r.Traffic.FailureRatio())
	if r.Traffic.HasUsual {
		gauge(d.usual, r.Traffic.Usual)
	}
	for _, one := range r.Resources {
		gauge(d.overdue, float64(one.InDoubt), one.Name)
		for _, t := range one.Topics {
			gauge(d.waiting, float64(t.Waiting), one.Name, t.Name)
			gauge(d.oldest, t.Oldest.Seconds(), one.Name, t.Name)
			gauge(d.dead, float64(t.Dead), one.Name, t.Name)
		}
	}
}
