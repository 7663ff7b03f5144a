package libraries

import (
	"context"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// Row is one library or server with one kind of database, as the table in
// docs/reference/libraries.md has it.
type Row struct {
	// Name is how its users call it. Module is its import path, of which the table shows the
	// version, or empty if Version tells it.
	Name, Module string
	Version      func() string
	// On is the database or the server that it ran with. Maria has bob's account at MariaDB.
	On    string
	Maria bool
	// Database is the function that makes what the library gets for a database, or empty if it gets
	// nothing.
	Database string
	// Write is the code that takes the place of the library's usual call, or empty if the library
	// works as it is. About adds a sentence, or is empty.
	Write, About string
	// Open sets the library up. The function that it returns moves an amount from alice to bob, in
	// the transaction of its context, by the library's usual calls.
	Open func(t *testing.T, w *banktest.World) Move
}

// Move moves an amount from alice's account to bob's, which is in another database.
type Move func(ctx context.Context, amount int) error
