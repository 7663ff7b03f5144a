package transport

import "path/filepath"

// The names of the files in a [Folder].
const (
	CertFile = "cert.pem"
	KeyFile  = "key.pem"
	CAFile   = "ca.pem"
)

// Folder returns the files of a directory that has everything for one process: cert.pem, key.pem
// and ca.pem. `gavel init certs` makes such directories.
func Folder(dir string) TLS {
	return TLS{Cert: filepath.Join(dir, CertFile), Key: filepath.Join(dir, KeyFile),
		CA: filepath.Join(dir, CAFile)}
}
