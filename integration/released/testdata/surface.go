// Command released is gavel with one word more: `gavel released` says what users see of it, which
// are commands and their flags, keys of the settings file, and metrics. `gavel released settings
// FILE` and `gavel released access FILE` print what these files mean. It is built as if it lay
// below cmd/gavel, whose packages are internal.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	files "github.com/gavel-tx/gavel/cmd/gavel/internal/server/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer/issuertest"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/internal/relay"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

func main() {
	if len(os.Args) < 2 || os.Args[1] != "released" {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		os.Exit(int(cli.Run(ctx, ui.ProcessIO(), os.Args[1:])))
	}
	var err error
	switch {
	case len(os.Args) == 2:
		err = surface()
	case os.Args[2] == "settings":
		settingsFile(os.Args[3])
	default:
		err = accessFile(os.Args[3])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "released:", err)
		os.Exit(1)
	}
}

func surface() error {
	none := func(string) string { return "" }
	command(cli.Tree(ui.IO{Out: io.Discard, Err: io.Discard, Getenv: none, Now: time.Now}))
	keys(reflect.TypeFor[settings.Coordinator]())
	return measures()
}

func command(c *cobra.Command) {
	fmt.Printf("command %s = a command\n", c.CommandPath())
	for _, other := range c.Aliases {
		fmt.Printf("command %s %s = %s\n", c.Parent().CommandPath(), other, c.CommandPath())
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		value := f.DefValue
		if d, err := time.ParseDuration(value); err == nil && f.Value.Type() == "duration" {
			value = d.String() // 0 is 0s
		}
		fmt.Printf("flag %s --%s = %s, default %q\n", c.CommandPath(), f.Name, f.Value.Type(),
			value)
		if f.Shorthand != "" {
			fmt.Printf("flag %s -%s = --%s\n", c.CommandPath(), f.Shorthand, f.Name)
		}
	})
	for _, sub := range c.Commands() {
		command(sub)
	}
}

func keyOf(f reflect.StructField) string {
	return strings.TrimSuffix(f.Tag.Get("yaml"), ",omitempty")
}

func keys(t reflect.Type) {
	for f := range t.Fields() {
		if f.Anonymous {
			keys(f.Type)
			continue
		}
		fmt.Printf("setting %s = %s\n", keyOf(f), f.Type)
	}
}

// busy is a coordinator of which everything can be measured.
type busy struct{}

func (busy) Resources(context.Context) ([]coordinator.ResourceStatus, error) {
	return []coordinator.ResourceStatus{{Name: "bank_a"}}, nil
}

func (busy) Active(context.Context) (int, error) { return 1, nil }

func (busy) Room() bool { return true }

func (busy) Heuristic(context.Context) (int, error) { return 1, nil }

func (busy) CountLocks(context.Context) (held, waiting int, err error) { return 1, 1, nil }

func (busy) Keys(context.Context) (coordinator.KeyStatus, error) {
	return coordinator.KeyStatus{}, nil
}

// measures leaves out what the client library of Prometheus measures by itself.
func measures() error {
	m := metrics.New()
	m.Watch(busy{})
	m.AddFacts(func(_ context.Context, f *health.Facts) {
		f.Traffic.HasUsual = true
		f.Resources[0].Topics = []health.Topic{{Name: "orders", Dead: 1}}
	})
	m.TransactionDone(txn.OutcomeCommitted, "", time.Second)
	m.Synced(time.Second)
	m.Alarmed("bank_a", 0)
	m.Refused(txn.ReasonOverloaded)
	m.Called("bank_a", "COMMIT", time.Second, nil)
	attempts := relay.NewAttemptsCounter()
	attempts.WithLabelValues("bank_a", "sent")
	dir, err := os.MkdirTemp("", "gavel-test-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	quiet := ui.IO{Out: io.Discard, Err: os.Stderr, Getenv: os.Getenv, Now: time.Now}
	if code := cli.Run(context.Background(), quiet, []string{"init", "certs", dir}); code != 0 {
		return fmt.Errorf("gavel certs dev: exit code %d", code)
	}
	families, err := serve.NewRegistry("1", m, attempts, serve.NewCallLimiter(0, nil),
		checkup.Gauges{Log: dir, TLS: transport.Folder(dir + "/app")}).Gather()
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "gavel_") {
			continue
		}
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		fmt.Printf("metric %s = %s {%s}\n", f.GetName(), strings.ToLower(f.GetType().String()),
			strings.Join(labels, " "))
	}
	return err
}

// settingsFile prints the value of each setting.
func settingsFile(path string) {
	c, err := settings.Load(path)
	if err == nil {
		err = c.Validate()
	}
	fmt.Printf("%s = read, error %v\n", path, err)
	if err == nil {
		values(path, reflect.ValueOf(c))
	}
}

func values(of string, v reflect.Value) {
	for f, value := range v.Fields() {
		if f.Anonymous {
			values(of, value)
			continue
		}
		fmt.Printf("%s: %s = (%v)\n", of, keyOf(f), value)
	}
}

// untilExit stands in for a test: the provider runs until the process ends.
type untilExit struct{ testing.TB }

func (untilExit) Helper()        {}
func (untilExit) Cleanup(func()) {}

// accessFile prints the rules of a file, and what some tokens may do by them. A provider on this
// machine takes the place of the issuer.
func accessFile(path string) error {
	provider := issuertest.Start(untilExit{}, nil)
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	local := strings.ReplaceAll(string(text), "https://login.example.org", provider.URL)
	if err := os.WriteFile(path, []byte(local), 0o600); err != nil {
		return err
	}
	policy, _, err := files.Load(path, nil)
	fmt.Printf("%s = read, error %v\n", path, err)
	if err != nil {
		return nil
	}
	for kind, rules := range map[string][]access.Rule{"name": policy.Rules,
		"group": policy.Groups} {
		for _, r := range rules {
			fmt.Printf("%s %s = %s, resources %q, labels %q, locks %q, execute %q, joins %q, "+
				"methods %q, %d transactions, rate %v\n", kind, r.Name, r.Role, r.Resources,
				r.Labels,
				r.Locks, r.Execute, r.Joins, r.Methods, r.Transactions, r.Rate)
		}
	}
	guard, err := access.New(policy)
	if err != nil {
		return err
	}
	user := func(email string, teams ...string) string {
		return provider.Token(issuertest.Claims{"email": email, "email_verified": true,
			"teams": teams})
	}
	for name, token := range map[string]string{"local": "", "shop": "gavel_shop",
		"grafana": "gavel_grafana", "a stranger": "gavel_stranger", "ann": user("ann@example.org"),
		"bob of sre": user("bob@example.org", "sre"), "eve": user("eve@example.org", "sales")} {
		printRights(guard, name, token)
	}
	return nil
}

func printRights(guard *access.Guard, name, token string) {
	ctx := context.Background()
	if token != "" {
		ctx = metadata.NewIncomingContext(ctx, metadata.Pairs("authorization", "Bearer "+token))
	}
	call := func(what, method string, request any) {
		admitted, err := guard.Admit(ctx, "/gavel.v1."+method, request)
		if err != nil {
			fmt.Printf("%s %s = %s\n", name, what, txn.ReasonOf(err))
			return
		}
		fmt.Printf("%s %s = allowed as %s\n", name, what, coordinator.CallerOf(admitted).Name)
	}
	begin := func(resource, label string) {
		call("begins "+label+" at "+resource, "TransactionService/BeginTransaction",
			&gavelv1.BeginTransactionRequest{Resources: []string{resource}, Label: label})
	}
	begin("bank_a", "order 7")
	begin("bank_a", "refund 7")
	begin("vault", "order 7")
	for _, lock := range []string{"shop 1", "vault"} {
		call("locks "+lock, "LockService/AcquireLock", &gavelv1.AcquireLockRequest{Name: lock})
	}
	call("lists", "TransactionService/ListTransactions", &gavelv1.ListTransactionsRequest{})
	call("forgets", "AdminService/ForgetTransaction", &gavelv1.ForgetTransactionRequest{})
}
