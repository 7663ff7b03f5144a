package branches

import "errors"

// IsUnexplained reports whether err is a generic failure whose cause is the server's last error.
func IsUnexplained(err error) bool {
	return errors.Is(err, ErrSwallowed) || errors.Is(err, ErrSession)
}

// The errors of branches. Packages pgxtx and sqltx export the first three.
var (
	ErrBusy = errors.New("client: the transaction's connection is busy with another statement or " +
		"with rows that are still open; the statement was not sent")
	ErrControl = errors.New("client: a transaction is begun and ended by InTx, not by SQL")
	ErrEnded   = errors.New("client: SQL has ended the transaction from within")

	// [IsUnexplained] is true for ErrSwallowed and ErrSession.
	ErrSwallowed = errors.New("client: a statement failed and its error was ignored")
	ErrSession   = errors.New("client: the session was lost")

	errStillRunning = errors.New(
		"client: a statement was still running when the function of InTx " +
			"returned")
	errOpenRows = errors.New("client: rows or batch results were still open when the function of " +
		"InTx returned; close them")
	errOpenTx = errors.New("client: a Tx was neither committed nor rolled back when the function " +
		"of InTx returned, or its context ended before that")
	errPanic = errors.New("client: a panic interrupted the use of the connection")
)
