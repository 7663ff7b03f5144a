package sqlresource

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Limits holds the configuration fields that all SQL adapters share.
type Limits struct {
	Name           string
	MaxConns       int
	MaxServerConns int
	ConnectTimeout time.Duration
}

// Validate joins the adapter's own faults with an error for each invalid field.
func (l Limits) Validate(adapter string, faults ...error) error {
	fault := func(format string, args ...any) {
		faults = append(faults, fmt.Errorf(adapter+": "+format, args...))
	}
	if l.Name == "" || len(l.Name) > txn.MaxResourceNameLen {
		fault("Name must be 1 to %d bytes (got %d)", txn.MaxResourceNameLen, len(l.Name))
	}
	if l.MaxConns < 0 || l.MaxConns > MaxConns {
		fault("MaxConns must be between 1 and %d (got %d)", MaxConns, l.MaxConns)
	}
	if l.MaxServerConns < 0 {
		fault("MaxServerConns must not be negative (got %d)", l.MaxServerConns)
	}
	if l.ConnectTimeout < 0 {
		fault("ConnectTimeout must not be negative (got %v)", l.ConnectTimeout)
	}
	return errors.Join(faults...)
}

// Defaults returns MaxConns and ConnectTimeout, with defaults in place of zero values.
func (l Limits) Defaults() (maxConns int, connectTimeout time.Duration) {
	return cmp.Or(l.MaxConns, defaultConns), cmp.Or(l.ConnectTimeout, defaultConnectTimeout)
}
