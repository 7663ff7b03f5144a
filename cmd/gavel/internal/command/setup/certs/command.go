// Package certs is `gavel init certs`: certificates for a first set-up.
//
// `gavel init certs DIR` keeps an authority in DIR/ca, and makes a directory for each process, with
// the three files that --tls names. It overwrites nothing. --renew replaces certificates, and keeps
// keys and names.
package certs

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/authority"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// options are the flags of the command.
type options struct {
	dir              string
	servers, clients []string
	renew            bool
	format           ui.Format
}

// The kinds of processes that a certificate is for.
const (
	kindServer = "server"
	kindClient = "client"
)

const long = `Create a certificate authority (CA) and TLS certificates. gavel init creates the
first certificates of a coordinator. Use this command to add or renew certificates.

DIR/ca signs new certificates, so keep it on this machine. Give each process one of the other
directories, and pass it as --tls DIR/NAME. Two processes trust each other if the same CA signed
their certificates. Coordinators and sidecars identify a process by its NAME.

Without --server and --client, the servers are coordinator and sidecar, and the clients are app
and operator. Existing certificates are kept.

Certificates are valid for 90 days, and the CA for a year. --renew restarts both periods, with
the same keys and names. Running processes load the new files without a restart.`

// Command is `gavel init certs`.
func Command(io ui.IO) *cobra.Command {
	o := options{format: ui.Table}
	cmd := &cobra.Command{
		Use:   "certs DIR",
		Short: "Create and renew TLS certificates",
		Long:  long,
		Example: `  gavel init certs ./certs
  gavel init certs ./certs --client billing --server bank-b,db-b.example.org,10.0.0.7
  gavel init certs ./certs --renew`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) (err error) {
			if o.dir, err = usertext.ExpandPath(args[0]); err != nil || o.dir == "" {
				return exit.Usagef("For example: gavel init certs ./certs",
					"DIR must be a directory")
			}
			return o.run(io)
		},
	}
	fs := cmd.Flags()
	fs.StringArrayVar(&o.servers, "server", nil, "`NAME[,ADDRESS...]` of a coordinator or "+
		"sidecar, with its addresses; NAME and localhost are always included (repeat the flag "+
		"for more)")
	fs.StringArrayVar(&o.clients, "client", nil, "`NAME` of an application or an operator (repeat "+
		"the flag for more)")
	fs.BoolVar(&o.renew, "renew", false, "renew all certificates in DIR")
	fs.VarP(&o.format, "output", "o", "output format")
	return cmd
}

// parseSubjects returns what the command line asks for.
func (o options) parseSubjects() ([]authority.Subject, error) {
	if len(o.servers)+len(o.clients) == 0 {
		o.servers, o.clients = []string{"coordinator", "sidecar"}, []string{"app", "operator"}
	}
	var all []authority.Subject
	for _, text := range o.servers {
		s, err := authority.ParseServer(text)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	for _, name := range o.clients {
		s, err := authority.ParseClient(name)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	for i, s := range all {
		for _, other := range all[:i] {
			if strings.EqualFold(s.Name, other.Name) {
				return nil, exit.Usagef("Give each process its own name.",
					"--server and --client must not have the name %s twice", s.Name)
			}
		}
	}
	return all, nil
}

func (o options) run(io ui.IO) error {
	if o.renew {
		if len(o.servers)+len(o.clients) > 0 {
			return exit.Usagef("Run the command twice.",
				"--renew must stand without --server and --client")
		}
		ca, all, err := authority.Renew(o.dir, io.Now())
		if err != nil {
			return err
		}
		return o.printResult(io, ca, all)
	}
	subjects, err := o.parseSubjects()
	if err != nil {
		return err
	}
	ca, all, err := authority.Issue(o.dir, subjects, io.Now())
	if err != nil {
		return err
	}
	return o.printResult(io, ca, all)
}

// result is the JSON of the command.
type result struct {
	Authority struct {
		Directory string    `json:"directory"`
		Until     time.Time `json:"valid_until"`
	} `json:"authority"`
	Certificates []entry `json:"certificates"`
}

// entry is a certificate in the answer.
type entry struct {
	Name      string    `json:"name"`
	Kind      string    `json:"kind"`
	State     string    `json:"state"`
	Addresses []string  `json:"addresses,omitempty"`
	Directory string    `json:"directory"`
	Until     time.Time `json:"valid_until"`
}

func (o options) printResult(io ui.IO, ca authority.KeyPair, all []authority.Issued) error {
	var out result
	out.Authority.Directory = filepath.Join(o.dir, authority.DirName)
	out.Authority.Until = ca.Cert.NotAfter
	var rows [][]string
	for _, m := range all {
		s := authority.SubjectOf(m.Cert)
		e := entry{Name: s.Name, Kind: kindClient, State: string(m.State), Addresses: s.Addresses(),
			Directory: filepath.Join(o.dir, s.Name), Until: m.Cert.NotAfter}
		if s.IsServer {
			e.Kind = kindServer
		}
		out.Certificates = append(out.Certificates, e)
		rows = append(rows, []string{e.Directory, e.Kind, e.State,
			authority.FormatDate(e.Until), strings.Join(e.Addresses, " ")})
	}
	if o.format == ui.JSON {
		return ui.WriteJSON(io.Out, out)
	}
	ui.WriteTable(io.Out, []string{"directory", "kind", "state", "valid until", "addresses"}, rows)
	fmt.Fprintf(io.Out, "\n%s signs more of them until %s. Keep it here, and give each process "+
		"only its own directory.\n", out.Authority.Directory,
		authority.FormatDate(ca.Cert.NotAfter))
	if !o.renew {
		fmt.Fprintf(io.Out, "\nnext:  %s\n", suggestNextStep(out.Certificates))
	}
	return nil
}

// suggestNextStep says how to use the first certificate that is new, or else the first one.
func suggestNextStep(all []entry) string {
	first := slices.IndexFunc(all, func(e entry) bool {
		return e.State == string(authority.StateNew)
	})
	use := all[max(0, first)]
	switch {
	case use.Kind == kindClient:
		return ui.ShellJoin("gavel", "tx", "ls", "--tls", use.Directory)
	case use.Name == "coordinator":
		// The coordinator may already have a log, and this command does not know its place.
		return "add " + ui.ShellJoin("--tls", use.Directory) + " to gavel coordinator, or to " +
			"gavel init for a new set-up"
	}
	// A sidecar's --name is the name of its resource, which this command does not know.
	return "add " + ui.ShellJoin("--tls", use.Directory) + " to gavel participant, or to " +
		"gavel coordinator"
}
