package initialize

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/nextstep"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

// printApplicationLines prints what an application needs. A repeated run leaves out the advice.
func (s *setup) printApplicationLines() {
	scheme, certs := "http://", "DIR-OF-ITS-CERTIFICATE"
	if s.hasOwnAuthority() {
		certs = s.certificatePath(appCert)
	}
	export := []string{"export", "GAVEL_ADDR=" + strings.Join(s.listAddresses("", s.set.GRPC), ",")}
	if !s.set.TLS().IsZero() {
		scheme, export = "https://", append(export, "GAVEL_TLS="+certs)
	}
	urls := s.listAddresses(scheme, s.set.HTTP)
	fmt.Fprintf(s.io.Out, "\nGive your application these variables. GAVEL_URL is also the "+
		"console's address.\n\n    %s\n",
		ui.ShellJoin(append(export, "GAVEL_URL="+strings.Join(urls, ","))...))
	if s.hasFile {
		return
	}
	if s.hasOwnAuthority() {
		s.printSignIn(urls[0])
		fmt.Fprintf(s.io.Out, "\nCopy %s to the application's machine. Certificates last 90 days; "+
			"renew them by\n\n    %s\n", certs,
			ui.ShellJoin("gavel", "init", "certs", s.certificatePath(""), "--renew"))
	}
	fmt.Fprint(s.io.Out, "\n"+nextstep.Guides)
}

// listAddresses returns where clients reach a listener at each coordinator. It is never empty.
func (s *setup) listAddresses(scheme, listen string) (addresses []string) {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return []string{scheme + listen}
	}
	hosts := s.hosts
	if len(hosts) == 0 && reachableHost(host) != host {
		hosts = s.readCertificateHosts()
	}
	if len(hosts) == 0 || net.ParseIP(host).IsLoopback() {
		hosts = []string{reachableHost(host)}
	}
	for _, host := range hosts {
		addresses = append(addresses, scheme+net.JoinHostPort(host, port))
	}
	return addresses
}

// readCertificateHosts returns the --host flags of the first run: see [setup.listHosts].
func (s *setup) readCertificateHosts() (hosts []string) {
	cert, err := s.loadCertificate()
	if err != nil {
		return nil // TLS is off. The plan has refused an unusable certificate.
	}
	if end := slices.Index(cert.DNSNames, "localhost"); end > 0 && s.hasOwnAuthority() {
		cert.DNSNames = cert.DNSNames[1:end]
	}
	for _, name := range cert.DNSNames {
		if name != "localhost" && !strings.HasPrefix(name, "*") {
			hosts = append(hosts, name)
		}
	}
	for _, ip := range cert.IPAddresses {
		if !ip.IsLoopback() {
			hosts = append(hosts, ip.String())
		}
	}
	return hosts
}

func (d *database) isMySQL() bool { return d.admin.Kind == resource.KindMySQL }
