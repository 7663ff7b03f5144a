package checkup

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/threshold"
	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// errNoCertificate is returned for a PEM file without a certificate.
var errNoCertificate = errors.New("checkup: the file holds no certificate in PEM")

// CheckCertificates looks at how long the files with which connections are secured are valid.
func CheckCertificates(now time.Time, t transport.TLS) (found []Finding) {
	for _, file := range []string{t.Cert, t.CA} {
		if file == "" {
			continue
		}
		end, err := readExpiry(file, file == t.CA)
		if err != nil {
			found = append(found, Fail("tls", "name a readable PEM file with a certificate",
				"%s: %v", file, err))
			continue
		}
		found = append(found, checkExpiry(now, end, file))
	}
	return found
}

// checkExpiry evaluates the end of a certificate in a file.
func checkExpiry(now, end time.Time, file string) Finding {
	fix := ui.ShellJoin("openssl", "x509", "-noout", "-text", "-in", file) +
		"  # replace the file with a new certificate; running processes read it again"
	day := end.UTC().Format(time.DateOnly)
	switch left := end.Sub(now); {
	case left <= 0:
		return Fail("tls", fix, "the certificate in %s expired on %s: connections are refused",
			file, day)
	case left < threshold.CertificateExpiry:
		return Warn("tls", fix, "the certificate in %s expires on %s, in %d days: connections are "+
			"refused from then on", file, day, int(left/(24*time.Hour)))
	}
	return OK("tls", "the certificate in %s is valid until %s", file, day)
}

// readExpiry returns how long a file can be used: until the first certificate of a chain ends, or
// the last one of several authorities, of which one is enough.
func readExpiry(file string, isCA bool) (end time.Time, err error) {
	rest, err := userfile.Read(file, userfile.MaxCredentials)
	if err != nil {
		return end, err
	}
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return end, err
		}
		if end.IsZero() || c.NotAfter.After(end) == isCA {
			end = c.NotAfter
		}
	}
	if end.IsZero() {
		return end, errNoCertificate
	}
	return end, nil
}
