// Package health evaluates a coordinator's health, and lists the incidents that need an operator.
// Applications get a [Report] from Metrics.Health in package coordinator/metrics.
//
// The console, the alerts, and status, top, check and doctor all show the result of Evaluate:
//
//	coordinator, outboxes, process ─▶ Facts ─▶ Evaluate ─▶ Report ─┬─▶ console
//	ended transactions ─▶ Meter ───────┘                           ├─▶ /statusz ─▶ commands
//	                                                               └─▶ metrics ─▶ alerts
//
// The package reads no clock, network or file. The package metrics gathers the facts.
//
// # Rules
//
// Only a log's owner can be healthy, and only if all checks could run. A standby is never reported
// as healthy, nor is a coordinator that does not respond or cannot check a resource.
//
// Each root cause is one incident. The incident for a database outage includes the transactions
// that wait for the database, their branches at other databases, and failures of new transactions.
package health
