package checkup

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/vfs"
)

// Gauges are metrics that a process reads from its files at each scrape. What cannot be read then
// is left out.
type Gauges struct {
	// TLS names the files whose expiry is shown.
	TLS transport.TLS
	// Log is a directory whose disk is shown, or empty.
	Log string
}

var (
	certExpiryDesc = prometheus.NewDesc("gavel_certificate_expiry_timestamp_seconds", "When the "+
		"certificate of the setting tls-cert or tls-ca expires, in seconds since 1970.",
		[]string{"setting"}, nil)
	diskFreeDesc = prometheus.NewDesc("gavel_log_disk_free_bytes", "Bytes that the log's disk has "+
		"left.", nil, nil)
)

// Describe implements prometheus.Collector.
func (Gauges) Describe(ch chan<- *prometheus.Desc) {
	ch <- certExpiryDesc
	ch <- diskFreeDesc
}

// Collect implements prometheus.Collector.
func (g Gauges) Collect(ch chan<- prometheus.Metric) {
	for _, c := range ReadCertificates(g.TLS) {
		ch <- prometheus.MustNewConstMetric(certExpiryDesc, prometheus.GaugeValue,
			float64(c.Expiry.Unix()), c.Setting)
	}
	if g.Log == "" {
		return
	}
	if left, err := vfs.Free(g.Log); err == nil {
		ch <- prometheus.MustNewConstMetric(diskFreeDesc, prometheus.GaugeValue, float64(left))
	}
}

// ReadCertificates returns the expiry of each certificate that can be read.
func ReadCertificates(t transport.TLS) (all []health.Certificate) {
	for _, c := range [][2]string{{"tls-cert", t.Cert}, {"tls-ca", t.CA}} {
		if end, err := readExpiry(c[1], c[0] == "tls-ca"); err == nil {
			all = append(all, health.Certificate{Setting: c[0], Expiry: end})
		}
	}
	return all
}
