package remote

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// sqlStateTrailer lets the coordinator tell a rejected login from an unreachable database. A peer
// may ignore the trailer.
const sqlStateTrailer = "gavel-sqlstate"

// databaseError is an error of the sidecar's database.
type databaseError struct {
	error
	state string
}

func (e databaseError) Unwrap() error { return e.error }

func (e databaseError) SQLState() string { return e.state }

// sendSQLState puts the SQLSTATE of err, if any, into the trailer of a call. It returns err.
func sendSQLState(ctx context.Context, err error) error {
	if e, ok := errors.AsType[interface {
		error
		SQLState() string
	}](err); ok {
		return errors.Join(err, grpc.SetTrailer(ctx, metadata.Pairs(sqlStateTrailer, e.SQLState())))
	}
	return err
}

// withSQLState adds the SQLSTATE in a trailer, if any, to the error of the call.
func withSQLState(err error, trailer metadata.MD) error {
	if states := trailer.Get(sqlStateTrailer); len(states) > 0 {
		return databaseError{err, states[0]}
	}
	return err
}
