package reach

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/node/replicatls"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// AsksReplicas reports whether the coordinator is a part of an application, and has no HTTP
// address.
func (c *Coordinator) AsksReplicas() bool { return c.replicas != "" }

// LogPlace returns the place of the coordinator's log, or "" if no flag or setting names it.
func (c *Coordinator) LogPlace(set settings.Coordinator) string {
	return cmp.Or(c.replicas, set.Data)
}

// parseReplicas returns the value of --replicas for its text.
func parseReplicas(text string) (string, error) {
	if !logstore.InPostgres(text) {
		return "", errors.New("the log of replicas must be a postgres:// URL, env:NAME or " +
			"file:PATH")
	}
	at, err := logstore.Parse(text)
	return at, err
}

// findOwner reads the owner's address from the log of --replicas, and returns the credentials
// that prove the log's key to it.
func (c *Coordinator) findOwner(ctx context.Context) (credentials.TransportCredentials, error) {
	if !c.secure.TLS().IsZero() || c.tokenRef != "" {
		return nil, exit.Usagef("Leave them out: the log has the key.",
			"--replicas must stand without --tls and --token")
	}
	store, err := place.Connect(ctx, c.getenv, c.replicas)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	var config *tls.Config
	err = store.CallPostgres(ctx, func(ctx context.Context) (err error) {
		if _, config, err = replicatls.ReadLog(ctx, store.Postgres); err == nil {
			c.owner, _, err = store.Owner(ctx)
		}
		return err
	})
	if err != nil {
		return nil, exit.WrapLogError(c.replicas, err)
	}
	if c.addr == "" && c.owner == "" {
		return nil, &exit.Error{Code: exit.Unreachable, Data: "Nothing was changed.",
			What: "no replica owns the log " + c.replicas,
			Do:   "Start a replica, or wait for a takeover."}
	}
	return credentials.NewTLS(config), nil
}

// DialReplicas returns a connection to the owner of the log of --replicas.
func (c *Coordinator) DialReplicas(ctx context.Context) (*grpc.ClientConn, error) {
	key, err := c.findOwner(ctx)
	if err != nil {
		return nil, err
	}
	return grpc.NewClient(transport.Endpoint(c.Addr()), transport.DialOptions(key)...)
}
