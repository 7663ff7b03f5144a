// Package edges has the ordinary situations in which a wrong answer could pass unnoticed, on real
// servers: two logs at the same databases, a failover to a standby that lags, and a coordinator on
// a snapshot of a volume whose original goes on.
package edges
