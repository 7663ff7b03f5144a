// Package threshold has the values at which gavel warns. The health verdict, `gavel status check`,
// `gavel doctor` and the adapters share them.
package threshold

import "time"

const (
	// SlotsPercent is the share of a server's prepared slots in use.
	SlotsPercent = 80
	// CertificateExpiry is the remaining lifetime of a certificate.
	CertificateExpiry = 14 * 24 * time.Hour
	// SlowSync is the duration of one sync of the log.
	SlowSync = 50 * time.Millisecond
)
