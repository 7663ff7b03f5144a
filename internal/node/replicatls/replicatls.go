// Package replicatls lets the processes of a log know each other by the secret that is kept with
// it.
//
// All of them derive the same Ed25519 key. Each side of a TLS 1.3 handshake proves that it has the
// private key of its certificate, and accepts only this key from the other side. Names and dates of
// the certificates mean nothing, so nothing expires, and any address may lead to a process.
package replicatls

import (
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// minSecretLen is in bytes.
const minSecretLen = 32

// ErrOtherLog is the error of a handshake with a process that lacks the key.
var ErrOtherLog = errors.New("the other process is not a replica of this log")

// ReadLog returns the end and the owner of a log, and the [Config] of its processes. The errors are
// those of [etcdlog.Store.Check].
func ReadLog(ctx context.Context, log *pglog.Client) (etcdlog.Tip, *tls.Config, error) {
	tip, err := log.Store().Check(ctx)
	if err != nil {
		return tip, nil, err
	}
	secret, err := log.Secret(ctx)
	if err != nil {
		return tip, nil, fmt.Errorf("read the secret of the log: %w", err)
	}
	config, err := Config(secret, tip.Log)
	return tip, config, err
}

// Config returns the configuration of both clients and servers. The id of the log is part of the
// key, because a copy of the log's tables keeps the secret when it is adopted.
func Config(secret []byte, log txn.LogID) (*tls.Config, error) {
	if len(secret) < minSecretLen {
		return nil, fmt.Errorf("the secret of the log must have at least %d bytes (got %d)",
			minSecretLen, len(secret))
	}
	seed, err := hkdf.Key(sha256.New, secret, nil, "gavel replica key 1 "+log.String(),
		ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("derive the key of the replicas: %w", err)
	}
	key := ed25519.NewKeyFromSeed(seed)
	public := key.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		return nil, fmt.Errorf("make the certificate of the replicas: %w", err)
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		SessionTicketsDisabled: true,
		// VerifyConnection takes the place of the check of a chain, on both sides.
		InsecureSkipVerify: true,
		ClientAuth:         tls.RequireAnyClientCert,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !public.Equal(s.PeerCertificates[0].PublicKey) {
				return ErrOtherLog
			}
			return nil
		},
	}, nil
}

// Channel returns a name for LISTEN and NOTIFY that only holders of the key in a [Config] can
// derive. PostgreSQL has no permissions for channels.
func Channel(config *tls.Config) string {
	sum := sha256.Sum256(config.Certificates[0].PrivateKey.(ed25519.PrivateKey))
	return fmt.Sprintf("gavel_%x", sum[:16])
}
