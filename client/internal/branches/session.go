package branches

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/client"
)

// Session is the database-specific part of a branch. Only Cut may be called concurrently.
type Session interface {
	Connection
	Reporter
	Ender
}

// Connection controls a branch's connection.
type Connection interface {
	// State returns the state of the session, as far as the client knows.
	State() State
	// Cut closes the connection without waiting, even if a goroutine is using it.
	Cut()
	// Release returns the connection to its pool, or closes it if usable is false. It is called
	// once. Only Ask may be called afterwards.
	Release(usable bool)
}

// Reporter interprets the database's errors.
type Reporter interface {
	// Note is called with the error of a statement, or nil. It reports whether the error came from
	// the server.
	Note(err error) (fromServer bool)
	// Advise adds diagnostic advice about the first error to r.
	Advise(r client.Review) client.Review
	// Explain returns the Ending of a branch that must roll back because of err. If [IsUnexplained]
	// is true for err, the Ending includes the server error that the application ignored.
	Explain(err error) client.Ending
}

// Ender ends a branch that runs no more statements.
type Ender interface {
	// Reader reports whether the branch certainly wrote nothing. wrote is true if a statement was
	// sent that may have written.
	Reader(ctx context.Context, wrote bool) (bool, error)
	// Commit and RollBack end the branch with the database's plain COMMIT or ROLLBACK.
	Commit(ctx context.Context, wrote bool) client.Ending
	RollBack(ctx context.Context)
	// Ask queries the database for the outcome of a Commit that returned Unknown. It is called
	// after the connection has been released.
	Ask(ctx context.Context, e client.Ending) client.Ending
}

// State is the state of a session.
type State struct {
	// Closed: the connection is lost. Busy: rows are open.
	Closed, Busy bool
	Transaction  Transaction
	// JudgesErrors: a failed statement fails the branch only if the session finds it rolled back.
	JudgesErrors bool
}

// Transaction is the state of a session's transaction.
type Transaction uint8

const (
	// Unsent: BEGIN has not been sent.
	Unsent Transaction = iota
	// Running: the branch is open.
	Running
	// Failed: the session has recorded an error, and can only roll back.
	Failed
	// Ended: the session is outside of any transaction.
	Ended
)

// Join returns the branch of ctx's transaction at resource. The first call creates it with open.
func Join[B client.Branch](
	ctx context.Context, resource string, open client.Opener,
) (b B, err error) {
	joined, err := client.Join(ctx, resource, open)
	if err != nil {
		return b, err
	}
	b, ok := joined.(B)
	if !ok {
		err = fmt.Errorf("client: %s is used by another kind of database object in this "+
			"transaction", resource)
		client.Fail(ctx, err)
	}
	return b, err
}
