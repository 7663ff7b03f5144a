// Package authority makes and renews the certificates of a first set-up. A directory has the
// authority in its folder ca, and a folder for each process with the three files that --tls names.
// Keys are never replaced.
package authority

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

const (
	// DirName is the directory of the authority, and the name that no process can have.
	DirName = "ca"
	// The certificates of processes end soon, because copies of their keys may be lost. Every
	// coordinator and sidecar warns two weeks before.
	validFor          = 90 * 24 * time.Hour
	authorityValidFor = 365 * 24 * time.Hour
	// clockSkew is how much earlier the clocks of other machines may be.
	clockSkew = time.Hour
)

// KeyPair is a certificate with its private key.
type KeyPair struct {
	Cert *x509.Certificate
	key  crypto.Signer
}

// State is what the command did to a certificate.
type State string

// The states.
const (
	StateNew     State = "new"
	StateExists  State = "exists"
	StateRenewed State = "renewed"
)

// Issued is a certificate that the command made, or found.
type Issued struct {
	KeyPair
	State State
}

// Issue makes certificates for the subjects that have none, and the authority if there is
// none. All faults are found before the first file is written.
func Issue(dir string, subjects []Subject, now time.Time) (KeyPair, []Issued, error) {
	ca, err := loadKeyPair(filepath.Join(dir, DirName))
	absent := errors.Is(err, fs.ErrNotExist)
	if absent {
		ca, err = newAuthority(now)
	}
	if err != nil {
		return ca, nil, err
	}
	if !ca.Cert.NotAfter.After(now) {
		return ca, nil, exit.Usagef("Run gavel init certs with --renew first.",
			"the authority in %s ended on %s", filepath.Join(dir, DirName),
			FormatDate(ca.Cert.NotAfter))
	}
	all := make([]Issued, len(subjects))
	for i, s := range subjects {
		found, err := loadExisting(dir, s, ca)
		if err != nil {
			return ca, nil, err
		}
		all[i] = Issued{found, StateExists}
	}
	if absent {
		if err := storeKeyPair(dir, DirName, ca, nil); err != nil {
			return ca, nil, err
		}
	}
	for i, s := range subjects {
		if all[i].Cert != nil {
			continue
		}
		p, err := ca.issueCert(s, now)
		if err == nil {
			err = storeKeyPair(dir, s.Name, p, ca.Cert)
		}
		if err != nil {
			return ca, nil, err
		}
		all[i] = Issued{p, StateNew}
	}
	return ca, all, nil
}

// loadExisting returns what a subject has already, or nothing. It must be what the command would
// make.
func loadExisting(dir string, s Subject, ca KeyPair) (KeyPair, error) {
	place := filepath.Join(dir, s.Name)
	if _, err := os.Lstat(place); errors.Is(err, fs.ErrNotExist) {
		return KeyPair{}, nil
	}
	p, err := loadKeyPair(place)
	if err == nil && p.Cert.CheckSignatureFrom(ca.Cert) == nil && SubjectOf(p.Cert).equal(s) {
		return p, nil
	}
	return p, exit.Usagef("Choose another name, or remove "+place+" if no process uses it.",
		"%s exists, and has another authority, kind or addresses; nothing was overwritten", place)
}

func newAuthority(now time.Time) (KeyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return KeyPair{}, err
	}
	p := KeyPair{key: key, Cert: &x509.Certificate{
		Subject:  pkix.Name{CommonName: "gavel certs dev"},
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true,
		MaxPathLenZero: true}}
	return p.renewAuthority(now)
}

// renewAuthority returns an authority with the same key and name that ends later. Certificates from
// before stay valid with it.
func (a KeyPair) renewAuthority(now time.Time) (KeyPair, error) {
	t := &x509.Certificate{Subject: a.Cert.Subject, KeyUsage: a.Cert.KeyUsage, IsCA: true,
		BasicConstraintsValid: true, MaxPathLenZero: true}
	return KeyPair{t, a.key}.sign(t, a.key, now, now.Add(authorityValidFor))
}

// issueCert makes the certificate and the key of a subject.
func (a KeyPair) issueCert(s Subject, now time.Time) (KeyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return KeyPair{}, err
	}
	return a.sign(s.template(), key, now, a.expiry(now))
}

// expiry is when a new certificate ends: none outlives its authority.
func (a KeyPair) expiry(now time.Time) time.Time {
	end := now.Add(validFor)
	if a.Cert.NotAfter.Before(end) {
		end = a.Cert.NotAfter
	}
	return end
}

func (a KeyPair) sign(
	template *x509.Certificate, key crypto.Signer, now, end time.Time,
) (KeyPair, error) {
	template.NotBefore, template.NotAfter = now.Add(-clockSkew), end
	der, err := x509.CreateCertificate(rand.Reader, template, a.Cert, key.Public(), a.key)
	if err != nil {
		return KeyPair{}, err
	}
	cert, err := x509.ParseCertificate(der)
	return KeyPair{cert, key}, err
}

// Renew replaces the certificates of the authority and of all that it has signed. Keys stay,
// so each file fits the others at every moment.
func Renew(dir string, now time.Time) (KeyPair, []Issued, error) {
	place := filepath.Join(dir, DirName)
	ca, err := loadKeyPair(place)
	if errors.Is(err, fs.ErrNotExist) {
		return ca, nil, exit.Usagef("Run gavel init certs without --renew to make certificates.",
			"%s does not exist", place)
	}
	if err != nil {
		return ca, nil, err
	}
	signedPairs, err := listSignedBy(dir, ca)
	if err != nil {
		return ca, nil, err
	}
	if ca, err = ca.renewAuthority(now); err != nil {
		return ca, nil, err
	}
	if err := replaceFile(filepath.Join(place, transport.CertFile),
		encodePEM(ca.Cert)); err != nil {
		return ca, nil, err
	}
	var all []Issued
	for _, old := range signedPairs {
		p, err := ca.sign(SubjectOf(old.Cert).template(), old.key, now, ca.expiry(now))
		if err != nil {
			return ca, nil, err
		}
		place := filepath.Join(dir, SubjectOf(p.Cert).Name)
		err = errors.Join(replaceFile(filepath.Join(place, transport.CAFile), encodePEM(ca.Cert)),
			replaceFile(filepath.Join(place, transport.CertFile), encodePEM(p.Cert)))
		if err != nil {
			return ca, nil, err
		}
		all = append(all, Issued{p, StateRenewed})
	}
	return ca, all, nil
}

// FormatDate is the day of t, for messages.
func FormatDate(t time.Time) string { return t.UTC().Format(time.DateOnly) }
