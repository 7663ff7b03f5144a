package remote

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/txn"
)

// These trailers let the coordinator tell a rejected login and a replaced database from an
// unreachable database. A peer may ignore them.
const (
	sqlStateTrailer = "gavel-sqlstate"
	identityTrailer = "gavel-found-identity"
)

// databaseError is an error of the sidecar's database.
type databaseError struct {
	error
	state string
}

func (e databaseError) Unwrap() error { return e.error }

func (e databaseError) SQLState() string { return e.state }

// identityError means that the sidecar has refused the database at its address.
type identityError struct {
	error
	found txn.Identity
}

func (e identityError) Unwrap() error { return e.error }

func (e identityError) FoundIdentity() txn.Identity { return e.found }

// sendErrorTrailers puts the details of err into the trailer of a call. It returns err.
func sendErrorTrailers(ctx context.Context, err error) error {
	trailer := metadata.MD{}
	if e, ok := errors.AsType[interface {
		error
		SQLState() string
	}](err); ok {
		trailer.Set(sqlStateTrailer, e.SQLState())
	}
	if e, ok := errors.AsType[interface {
		error
		FoundIdentity() txn.Identity
	}](err); ok {
		trailer.Set(identityTrailer, e.FoundIdentity().String())
	}
	if len(trailer) == 0 {
		return err
	}
	return errors.Join(err, grpc.SetTrailer(ctx, trailer))
}

// withErrorTrailers adds the details in a trailer to the error of the call.
func withErrorTrailers(err error, trailer metadata.MD) error {
	if states := trailer.Get(sqlStateTrailer); len(states) > 0 {
		err = databaseError{err, states[0]}
	}
	if texts := trailer.Get(identityTrailer); len(texts) > 0 {
		var id txn.Identity
		if _, scanErr := fmt.Sscanf(texts[0], "%d/%d", &id.System, &id.Database); scanErr != nil {
			return errors.Join(err, invalidResponse(identityTrailer, scanErr))
		}
		err = identityError{err, id}
	}
	return err
}
