package initialize

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

const modulePath = "github.com/gavel-tx/gavel"

// printApplicationLines prints what an application needs to use this set-up.
func (s *setup) printApplicationLines() {
	packages := []string{"client", "client/remote"}
	dial := strconv.Quote(s.clientAddress(s.set.GRPC))
	scheme, certs := "http", ""
	if !s.set.TLS().IsZero() {
		scheme, certs = "https", "DIR-OF-ITS-CERTIFICATE"
		if s.hasOwnAuthority() {
			certs = s.certificatePath(appCert)
		}
		packages = append(packages, "proto/wire/transport")
		dial += fmt.Sprintf(",\n\tremote.WithTLS(transport.Folder(%q))", certs)
	} else if s.set.Insecure {
		dial += ", remote.WithInsecure()"
	}
	var handles, work string
	for i, name := range s.listIdentifiers() {
		driver, extra, exec := "pgxtx", "", "Exec"
		if s.databases[i].my != nil {
			driver, extra, exec = "sqltx", ", sqltx.MariaDB", "ExecContext"
		}
		packages = append(packages, "client/"+driver)
		handles += fmt.Sprintf("%sDB := %s.New(%q, %[1]sPool%[4]s)\n", name, driver,
			s.databases[i].name, extra)
		work += fmt.Sprintf("\tif _, err := %sDB.%s(ctx, \"UPDATE …\"); err != nil {\n"+
			"\t\treturn err\n\t}\n", name, exec)
	}
	slices.Sort(packages)
	code := "import (\n"
	for _, p := range slices.Compact(packages) {
		code += fmt.Sprintf("\t%q\n", modulePath+"/"+p)
	}
	code += ")\n\nconn, err := remote.Dial(" + dial + ")\nif err != nil {\n\treturn err\n}\n" +
		"defer conn.Close()\n" + handles +
		"return client.New(conn).InTx(ctx, func(ctx context.Context) error {\n" + work +
		"\treturn nil\n})"
	code = strings.NewReplacer("\n\n", "\n\n    ", "\n", "\n    ", "\t", "    ").Replace(code)
	fmt.Fprintf(s.io.Out, "\nIn a Go application, with its own pools:\n\n    %s\n", code)
	httpURL := scheme + "://" + s.clientAddress(s.set.HTTP)
	fmt.Fprintf(s.io.Out, "\nFor Python, TypeScript and Java; the console has the same address:"+
		"\n\n    %s\n", ui.ShellJoin("export", "GAVEL_URL="+httpURL))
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

var wordBreak = regexp.MustCompile(`[_.-]+.?`)

// listIdentifiers returns a different name of Go for each resource: bankA for bank_a.
func (s *setup) listIdentifiers() (names []string) {
	for i, d := range s.databases {
		name := wordBreak.ReplaceAllStringFunc(d.name, func(match string) string {
			return strings.ToUpper(strings.TrimLeft(match, "_.-"))
		})
		if name == "" || name[0] <= '9' || slices.Contains(names, name) {
			name = "resource" + strconv.Itoa(i+1)
		}
		names = append(names, name)
	}
	return names
}
