// Package userfile reads the files that a user names: settings, access rights, secrets and
// certificates. Each read has a limit, because a wrong path can lead to a dump or a device.
//
// Data that gavel has stored has no such limit, and is not read through this package.
package userfile

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// MaxCredentials is the limit for a file of certificates, keys or tokens, in bytes. The bundle of
// all public authorities has about 200 KiB.
const MaxCredentials = 16 << 20

// Read is os.ReadFile for a file of at most limit bytes. It reads at most one byte more, also from
// a pipe or a device. Each error contains a [*fs.PathError].
func Read(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if int64(len(body)) > limit {
		return nil, tooLarge(path, limit)
	}
	return body, nil
}

// CheckSize returns the error of [Read] for a file above the limit that a library is going to read.
// It leaves all other faults to the library, and does not open a pipe, which has only one reader.
func CheckSize(path string, limit int64) error {
	if info, err := os.Stat(path); err == nil && info.Size() > limit {
		return tooLarge(path, limit)
	} else if err == nil && info.Mode()&fs.ModeDevice != 0 { // A device states no size.
		_, err = Read(path, limit)
		return err
	}
	return nil
}

// ReadKeyPair is tls.LoadX509KeyPair with the limit [MaxCredentials] for each file.
func ReadKeyPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, err := Read(certPath, MaxCredentials)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := Read(keyPath, MaxCredentials)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

func tooLarge(path string, limit int64) error {
	return &fs.PathError{Op: "read", Path: path,
		Err: fmt.Errorf("the file must be at most %d bytes", limit)}
}
