package mysql

import "github.com/gavel-tx/gavel/internal/mysql/xabranch"

// Server error numbers for login failures that only an operator can fix.
const (
	numDatabaseDenied       = 1044
	numAccessDenied         = 1045
	numUnknownDatabase      = 1049
	numAccessDeniedByPlugin = 1698
	numPasswordExpired      = 1862
	numAccountLockedMySQL   = 3118
	numAccountLockedMariaDB = 4151
)

// loginError has the SQLSTATE by which the coordinator recognizes a rejected login.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

func (loginError) SQLState() string { return "28000" }

func markRejectedLogin(err error) error {
	switch xabranch.Number(err) {
	case numDatabaseDenied, numAccessDenied, numUnknownDatabase, numAccessDeniedByPlugin,
		numPasswordExpired, numAccountLockedMySQL, numAccountLockedMariaDB:
		return loginError{err}
	}
	return err
}
