package usertext

import (
	"fmt"
	"strings"
)

// Error is a mistake in a setting. Its texts contain no secret.
type Error struct {
	// What describes the mistake. Fix is a sentence that says how to correct it, or is empty.
	What, Fix string
	// Err is the cause, or nil. It is not printed.
	Err error
}

// Errorf returns an [*Error].
func Errorf(fix, format string, args ...any) error {
	return &Error{What: fmt.Sprintf(format, args...), Fix: fix}
}

func (e *Error) Error() string { return strings.TrimSuffix(e.What+". "+e.Fix, ". ") }

func (e *Error) Unwrap() error { return e.Err }
