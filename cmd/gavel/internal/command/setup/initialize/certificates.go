package initialize

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/authority"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// The names in the certificates, which are also those of their directories.
const (
	coordinatorCert = "coordinator"
	appCert         = "app"
	operatorCert    = "operator"
)

func (s *setup) certificatePath(name string) string {
	return s.secretPath(filepath.Join("certs", name))
}

// hasOwnAuthority reports whether the settings use the certificates that this command makes.
func (s *setup) hasOwnAuthority() bool { return s.set.Folder == s.certificatePath(coordinatorCert) }

// planCertificates sets s.set.Folder if the coordinator needs certificates, and has none.
func (s *setup) planCertificates() error {
	isExposed := !transport.Loopback(s.set.GRPC) || !transport.Loopback(s.set.HTTP)
	switch {
	case !s.set.TLS().IsZero():
		return s.checkHostsAreNamed()
	case s.hasFile && len(s.hosts) > 0:
		return exit.Usagef("Make them by `gavel init certs`, and add the key tls to the file.",
			"--host asks for certificates, and %s has none", s.file)
	case s.hasFile, s.set.Insecure, !isExposed && len(s.hosts) == 0:
		return nil
	}
	s.set.Folder = s.certificatePath(coordinatorCert)
	server, err := authority.ParseServer(strings.Join(
		append([]string{coordinatorCert}, s.listHosts()...), ","))
	if err != nil {
		return exit.Usagef("For example: --host gavel.example.org --host 10.0.0.7",
			"--host must be a host name or an IP address, without a port")
	}
	sec := s.plan.addSection("certificates", s.certificatePath(""))
	var missing []authority.Subject
	for _, subject := range []authority.Subject{server, {Name: appCert}, {Name: operatorCert}} {
		if exists(s.certificatePath(subject.Name)) {
			sec.keep("the certificate " + subject.Name)
		} else {
			missing = append(missing, subject)
		}
	}
	for _, subject := range missing {
		object := "the certificate " + subject.Name
		if subject.IsServer {
			object += ", for " + strings.Join(subject.Addresses(), ", ")
		}
		sec.add("create", object, func(context.Context) error {
			if err := s.makeSecretsDir(); err != nil {
				return err
			}
			_, _, err := authority.Issue(s.certificatePath(""), []authority.Subject{subject},
				s.io.Now())
			return err
		})
	}
	s.planSecret(sec, "the console's token", s.consoleTokenPath(), rand.Text())
	if exists(s.set.Folder) {
		return s.checkHostsAreNamed()
	}
	return nil
}

func (s *setup) consoleTokenPath() string { return string(access.TokenFileOf(s.set.TLS())) }

// printSignIn shows a fingerprint instead of asking the user to trust the authority. A browser
// would accept the authority's certificates for every site.
func (s *setup) printSignIn(url string) {
	if s.set.Access != "" || !exists(s.consoleTokenPath()) {
		return
	}
	cert, err := s.loadCertificate()
	if err != nil {
		exit.Print(s.io.Err, err)
		return
	}
	fmt.Fprintf(s.io.Out, "\nOpen %s/console/ in a browser.\nAccept the certificate if its "+
		"SHA-256 fingerprint is\n\n    %x\n\nThen sign in with this token:\n\n    %s\n", url,
		sha256.Sum256(cert.Raw), ui.ShellJoin("cat", s.consoleTokenPath()))
}

// listHosts returns the names at which clients, and other coordinators, can reach this one.
// localhost separates the --host flags from the name of the machine on which init runs.
func (s *setup) listHosts() []string {
	hosts := slices.DeleteFunc(slices.Clone(s.hosts),
		func(h string) bool { return h == "localhost" })
	hosts = append(hosts, "localhost")
	for _, addr := range []string{s.set.GRPC, s.set.HTTP} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			hosts = append(hosts, reachableHost(host))
		}
	}
	return hosts
}

// reachableHost replaces the host of a listener on all addresses by the name of the machine.
func reachableHost(host string) string {
	if host != "" && !net.ParseIP(host).IsUnspecified() {
		return host
	}
	if name, err := os.Hostname(); err == nil {
		return name
	}
	return "localhost"
}

func (s *setup) loadCertificate() (*x509.Certificate, error) {
	files := s.set.TLS()
	pair, err := userfile.ReadKeyPair(files.Cert, files.Key)
	if err != nil {
		return nil, exit.Usagef("Restore the files, or name others.",
			"the coordinator's certificate cannot be used: %v", err)
	}
	return pair.Leaf, nil
}

// checkHostsAreNamed refuses a --host that an existing certificate lacks.
func (s *setup) checkHostsAreNamed() error {
	cert, err := s.loadCertificate()
	if err != nil {
		return err
	}
	for _, host := range s.hosts {
		if cert.VerifyHostname(host) != nil {
			return exit.Usagef("Leave the flag out, or make another certificate by `gavel init "+
				"certs`.", "a --host is not among the names in %s, which is never replaced",
				s.set.TLS().Cert)
		}
	}
	return nil
}
