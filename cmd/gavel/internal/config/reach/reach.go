// Package reach is how a command finds the coordinator that it asks, and the credentials for it: by
// flags, else in the settings file that --config names, else in the environment variables
// GAVEL_ADDR, GAVEL_TLS and GAVEL_TOKEN. Without any, it asks on this machine. A flag or variable
// may name all coordinators of a log. With --replicas, the log of an application's replicas names
// the coordinator.
//
// A coordinator has a gRPC and an HTTP address. If the user names only one, the command asks there
// for the other. The default port could belong to another coordinator.
package reach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
)

// Coordinator is the coordinator that a command asks over gRPC.
type Coordinator struct {
	Target
	// replicas is the place of a log that replicas share.
	replicas string
	// owner is the address that the last call found.
	owner   string
	skipped error
}

// AddFlags adds the flags of [Target], and --replicas.
func (c *Coordinator) AddFlags(fs *pflag.FlagSet, getenv func(string) string) {
	c.Target.AddFlags(fs, getenv)
	input.ParsedVar(fs, &c.replicas, "replicas", "`URL` of the PostgreSQL log that your replicas "+
		"share; connects to the owner with the key stored in the log", parseReplicas)
}

// Addr is the address at which the coordinator is asked.
func (c *Coordinator) Addr() string {
	if c.AsksReplicas() {
		return cmp.Or(c.addr, c.owner)
	}
	addr, origin, _ := c.Address()
	return cmp.Or(c.owner, addr, string(origin))
}

// Call dials the coordinator, asks, and hangs up. A call without an answer is repeated until
// retryTimeout has passed, once there was a connection.
func (c *Coordinator) Call(
	ctx context.Context, retryTimeout time.Duration,
	call func(context.Context, *remote.Client) error,
) error {
	opts := []remote.Option{remote.WithPatience(retryTimeout), remote.WithQuickRefusal()}
	if c.AsksReplicas() {
		key, err := c.findOwner(ctx)
		if err != nil {
			return err
		}
		// The credentials replace the plaintext that WithInsecure would allow.
		return dialAndCall(ctx, c.Addr(), append(opts, remote.WithInsecure(),
			remote.WithDialOptions(grpc.WithTransportCredentials(key))), call)
	}
	addr, origin, err := c.findGRPC(ctx, retryTimeout)
	if err != nil {
		return err
	}
	c.owner = addr
	creds, err := c.Credentials(origin)
	if err != nil {
		return err
	}
	opts = append(opts, creds.dialOptions()...)
	var logErr error
	if origin == FromFile && c.HasSharedLog() {
		addr, logErr = c.chooseOwner(ctx, addr, opts)
		c.owner = addr
	}
	err = dialAndCall(ctx, addr, opts, call)
	e, ok := errors.AsType[*exit.Error](err)
	if !ok || e.Code != exit.Unreachable {
		return err
	}
	if logErr != nil {
		e.What += "\nthe log was asked for another coordinator: " + exit.Classify(logErr).What
	}
	if creds.TLS.IsZero() {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		first, _, _ := strings.Cut(addr, ",")
		if mismatch := findTLSMismatch(ctx, creds, first); mismatch != nil {
			e.What += "; " + mismatch.Error()
		}
	}
	return err
}

func (c Credentials) dialOptions() []remote.Option {
	opts := []remote.Option{remote.WithTLS(c.TLS)}
	if c.Insecure {
		opts = append(opts, remote.WithInsecure())
	}
	if c.Token != nil {
		opts = append(opts, remote.WithTokenSource(func(context.Context) (string, error) {
			return c.Token()
		}))
	}
	return opts
}

func dialAndCall(
	ctx context.Context, addr string, opts []remote.Option,
	call func(context.Context, *remote.Client) error,
) (err error) {
	client, err := remote.Dial(addr, opts...)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := client.Close(); err == nil {
			err = closeErr
		}
	}()
	return wrapCallError(addr, call(ctx, client))
}

// wrapCallError names the address of a coordinator that cannot be asked. With several, the reason
// of the error has the state of each.
func wrapCallError(addr string, err error) error {
	if err == nil {
		return nil
	}
	e := *exit.Classify(err)
	why, several := e.What, strings.Contains(addr, ",")
	// The status has the reason, without the names of packages and calls.
	if s, ok := errors.AsType[interface {
		error
		GRPCStatus() *status.Status
	}](err); ok {
		why = s.GRPCStatus().Message()
	}
	if connErr, ok := errors.AsType[*remote.ConnectError](err); ok {
		why = connErr.Reason
		e.Do = "Check the address (--coordinator, --config or " + AddrEnv + "), and that the " +
			"coordinator is running."
		if several {
			e.Do = "Check the addresses (--coordinator, or " + AddrEnv + "), and " +
				"/readyz?verbose at the HTTP address of each coordinator."
		}
		if connErr.Fix != "" {
			e.Do = strings.ToUpper(connErr.Fix[:1]) + connErr.Fix[1:] + "."
		}
	}
	switch {
	case e.Code == exit.Unreachable && several:
		e.What = "none of the coordinators serves: " + why
	case e.Code == exit.Unreachable:
		e.What = fmt.Sprintf("the coordinator at %s does not answer: %s", addr, why)
	}
	return &e
}
