package initialize

import (
	"fmt"
	"net"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/nextstep"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

// printApplicationLines prints what an application needs to use this set-up.
func (s *setup) printApplicationLines() {
	next := nextstep.Setup{HasTLS: !s.set.TLS().IsZero(), IsInsecure: s.set.Insecure}
	for _, d := range s.databases {
		next.Databases = append(next.Databases,
			nextstep.Database{Name: d.name, IsMySQL: d.isMySQL()})
	}
	scheme, certs := "http", "DIR-OF-ITS-CERTIFICATE"
	if s.hasOwnAuthority() {
		certs = s.certificatePath(appCert)
	}
	export := []string{"export", "GAVEL_ADDR=" + s.clientAddress(s.set.GRPC)}
	if next.HasTLS {
		scheme, export = "https", append(export, "GAVEL_TLS="+certs)
	}
	httpURL := scheme + "://" + s.clientAddress(s.set.HTTP)
	fmt.Fprintf(s.io.Out, "\nGive your application these variables. GAVEL_URL is also the "+
		"console's address.\n\n    %s\n\n%s", ui.ShellJoin(append(export, "GAVEL_URL="+httpURL)...),
		next.Format())
	if s.hasOwnAuthority() {
		s.printSignIn(httpURL)
		fmt.Fprintf(s.io.Out, "\nCopy %s to the application's machine. Certificates last 90 days; "+
			"renew them by\n\n    %s\n", certs,
			ui.ShellJoin("gavel", "init", "certs", s.certificatePath(""), "--renew"))
	}
}

// clientAddress is where clients reach a listener.
func (s *setup) clientAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return listen
	}
	if len(s.hosts) > 0 && !net.ParseIP(host).IsLoopback() {
		host = s.hosts[0]
	}
	return net.JoinHostPort(reachableHost(host), port)
}

func (d *database) isMySQL() bool { return d.admin.Kind == resource.KindMySQL }
