// Package access is `gavel access`: it makes the tokens and checks the file by which a
// coordinator separates its clients.
package access

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	rules "github.com/gavel-tx/gavel/internal/coordinator/server/access"
)

const long = `Manage permissions. The coordinator reads them from the YAML file in --access:

  principals:
    shop:                              # the name from a certificate or token
      role: client
      resources: [bank_a, bank_b]      # resources that it may use
      labels: ["order *"]              # allowed transaction labels; default all
      locks: ["shop *"]                # named locks that it may take; default all
      execute: [bank_a]                # where gavel may run SQL for it; default none
      joins: [checkout]                # clients whose transactions it may join
      transactions: 200                # concurrent transactions; default no limit
      calls-per-second: 1000           # calls that begin or read; default no limit
      token: sha256:…                  # printed by gavel access token
    "spiffe://example.org/ops/*": {role: operator}
    grafana: {role: viewer}
    local: {role: operator}            # unauthenticated processes on the same machine
    "oidc:ann@example.org": {role: viewer}
  groups:
    "oidc:sre": {role: operator}       # for members that are not listed under principals
  issuers:                             # OpenID Connect providers, such as Keycloak or dex
    - url: https://login.example.org   # must match the "iss" claim
      audience: gavel                  # client id that the tokens are for, or a list
      claim: email                     # claim that has the name; default sub
      verified-by: email_verified      # claim that must be true; a default only for email
      groups: realm_access.roles       # claim that has the groups; default none
      prefix: "oidc:"                  # added to names and groups; unique per issuer
      tls-ca: /etc/gavel/login-ca.pem  # the issuer's CA; default the system's CAs
    - url: https://kubernetes.default.svc.cluster.local
      audience: gavel
      prefix: "k8s:"
      service-account: /var/run/secrets/kubernetes.io/serviceaccount

A client runs transactions, and can see and decide only its own. However, any client that has the
id of a finished transaction can read its outcome. A viewer can read everything. An operator can
also repair transactions and resources. Anything that the file does not allow is denied. The
coordinator reloads the file when it changes.

The wildcard * matches any text, so a rule for * includes every user who can log in at an issuer.
The name in a certificate is its first URI, or else its first DNS name, or else its common name.

A name from an issuer always starts with the issuer's prefix. Certificates cannot use these
names. The default claim is sub, because it is unique and users cannot choose it. An email
address is accepted only if the token marks it as verified. Do not use other claims that users
can change.

A dot selects a nested claim, unless the token has a claim with that exact name. With
service-account, the coordinator fetches the keys from its pod's Kubernetes API server, using the
token and CA in that directory.`

// Command is `gavel access`.
func Command(io ui.IO) *cobra.Command {
	cmd := &cobra.Command{Use: "access", Short: "Manage the permissions of clients and " +
		"operators", Long: long,
		Example: "  gavel access token\n  gavel access check access.yaml",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(tokenCommand(io), checkCommand(io))
	return cmd
}

func tokenCommand(io ui.IO) *cobra.Command {
	return &cobra.Command{
		Use:   "token",
		Short: "Create a token and its entry for the access file",
		Long: `Create a token that authenticates a client. The token is printed once and is not
stored. The access file contains only its hash.

Commands take the token with --token env:NAME or file:PATH. In Go, use remote.WithToken. Over
HTTP, send the header "Authorization: Bearer TOKEN".

Tokens from an OpenID Connect provider need no individual entries. See issuers in gavel help
access.`,
		Example: "  gavel access token",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			token := "gavel_" + rand.Text() + rand.Text()
			fmt.Fprintf(io.Out, "token for the client    %s\nline in the access file  token: "+
				"sha256:%x\n", token, sha256.Sum256([]byte(token)))
			return nil
		},
	}
}

func checkCommand(io ui.IO) *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE",
		Short: "Validate an access file, and show its permissions",
		Long: `Validate an access file, and show its permissions. The command also fetches the
keys of each issuer.

Exit codes: 0 the file is valid, 2 it has errors.`,
		Example: "  gavel access check access.yaml",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, issuers, err := access.Load(args[0], nil)
			if err != nil {
				return err
			}
			if len(p.Rules) > 0 {
				printRules(io, "name", p.Rules)
			}
			if len(p.Groups) > 0 {
				printRules(io, "group", p.Groups)
			}
			if all := issuers.FetchStates(cmd.Context()); len(all) > 0 {
				printIssuers(io, all)
			}
			return nil
		},
	}
}

// printRules prints rules. Kind says what their names are.
func printRules(io ui.IO, kind string, all []rules.Rule) {
	rows := make([][]string, len(all))
	for i, r := range all {
		rows[i] = []string{r.Name, r.Role.String(), joinOrDash(r.Resources), joinOrDash(r.Execute),
			formatLabels(r), joinOrDash(r.Joins)}
	}
	ui.WriteTable(io.Out, []string{kind, "role", "resources", "sql at", "labels", "joins"}, rows)
}

func printIssuers(io ui.IO, all []issuer.State) {
	rows := make([][]string, len(all))
	for i, s := range all {
		keys := strconv.Itoa(s.Keys)
		if s.Err != nil {
			keys = "none: " + s.Err.Error()
		}
		rows[i] = []string{s.URL, joinOrDash(s.Audience), s.Prefix + s.Claim, cmp.Or(s.Groups, "-"),
			keys}
	}
	ui.WriteTable(io.Out, []string{"issuer", "audience", "names", "groups", "keys"}, rows)
}

func joinOrDash(all []string) string {
	if len(all) == 0 {
		return "-"
	}
	return strings.Join(all, ", ")
}

func formatLabels(r rules.Rule) string {
	if r.Role == rules.Client && len(r.Labels) == 0 {
		return "all"
	}
	return joinOrDash(r.Labels)
}
