package authority

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// loadKeyPair reads a certificate and its key. The error wraps fs.ErrNotExist if the directory is
// missing.
func loadKeyPair(dir string) (KeyPair, error) {
	if _, err := os.Stat(dir); err != nil {
		return KeyPair{}, err
	}
	files := transport.Folder(dir)
	p, err := userfile.ReadKeyPair(files.Cert, files.Key)
	if err != nil {
		return KeyPair{}, exit.Usagef("Restore the files, or use another directory.",
			"%s has no certificate with its key: %v", dir, err)
	}
	return KeyPair{p.Leaf, p.PrivateKey.(crypto.Signer)}, nil
}

// listSignedBy returns what the authority has signed in a directory.
func listSignedBy(dir string, ca KeyPair) ([]KeyPair, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []KeyPair
	for _, e := range entries {
		p, err := loadKeyPair(filepath.Join(dir, e.Name()))
		// The directory may have other files, and those of other authorities.
		if err == nil && !p.Cert.IsCA && p.Cert.CheckSignatureFrom(ca.Cert) == nil &&
			SubjectOf(p.Cert).Name == e.Name() {
			all = append(all, p)
		}
	}
	return all, nil
}

// storeKeyPair makes the directory of a process with all of its files, or nothing.
func storeKeyPair(dir, name string, p KeyPair, ca *x509.Certificate) error {
	key, err := x509.MarshalPKCS8PrivateKey(p.key)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	temp, err := os.MkdirTemp(dir, ".new-")
	if err != nil {
		return err
	}
	err = errors.Join(writeFileSync(filepath.Join(temp, transport.CertFile), encodePEM(p.Cert)),
		writeFileSync(filepath.Join(temp, transport.KeyFile),
			pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	if ca != nil {
		err = errors.Join(err, writeFileSync(filepath.Join(temp, transport.CAFile), encodePEM(ca)))
	}
	if err == nil {
		// It fails if another process has made the directory meanwhile.
		err = os.Rename(temp, filepath.Join(dir, name))
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(temp))
	}
	return nil
}

func encodePEM(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

// writeFileSync makes a file that is durable when it returns.
func writeFileSync(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close())
}

// replaceFile changes a file in one step. Processes that read it see the old text or the new one.
func replaceFile(path string, text []byte) error {
	temp := path + ".new"
	// A run that was interrupted may have left it.
	if err := os.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeFileSync(temp, text); err != nil {
		return err
	}
	return os.Rename(temp, path)
}
