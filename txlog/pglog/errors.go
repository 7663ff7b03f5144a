package pglog

import (
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// Reasons why a server cannot keep a log. Each matches [etcdlog.ErrUnfit]. Nothing was changed, and
// an open log waits until an operator has repaired the server.
var (
	ErrStandby error = unfitError("the server is a standby; name the primary")
	ErrPooler  error = unfitError("the address leads to a pooler, such as pgbouncer; name the " +
		"server itself")
	ErrNotDurable error = unfitError("a crash of the server could lose commits")
	ErrDenied     error = unfitError("the server denies access")
	ErrNoTimeline error = unfitError("the server hides its timeline, so a failover cannot be " +
		"noticed; declare failovers lossless, if they are")
	ErrNewerFormat error = unfitError("a newer version of gavel has made the tables")
	errNoLog       error = unfitError("the database has no such log")

	errNoLongerDurable = fmt.Errorf("%w: fsync is off, a table is unlogged, or gavel.log_format "+
		"is empty", ErrNotDurable)
)

// Transient errors during a failover. The call is retried.
var (
	// ErrOldPrimary means that the server was replaced. It causes an etcdlog.ErrUnreachable.
	ErrOldPrimary = errors.New("pglog: the server has an older timeline than this process has " +
		"seen; name the current primary")
	errNotPromoted = errors.New("pglog: the server is a standby")
)

// ErrClosed is returned by the calls of a closed [Client]. It matches [etcdlog.ErrUnfit].
var ErrClosed error = unfitError("the client is closed")

// errCompacted is etcdlog.ErrCompacted with a text that does not mention etcd.
var errCompacted error = compactedError{}

type compactedError struct{}

func (compactedError) Error() string { return "pglog: the owner has replaced entries" }

func (compactedError) Unwrap() error { return etcdlog.ErrCompacted }

// errWarned means that the commit raised a WARNING, so its result is unknown (rule P5 in doc.go).
var errWarned = errors.New("pglog: the server has warned, so its standby may lack the commit")

type unfitError string

func (e unfitError) Error() string { return "pglog: " + string(e) }

// Is matches etcdlog.ErrUnfit, and for errNoLog also txlog.ErrNotALog.
func (e unfitError) Is(target error) bool {
	return target == etcdlog.ErrUnfit || e == errNoLog && target == txlog.ErrNotALog
}

// StoppedError reports that the server differs from the log's last known server, and may lack
// decisions. It matches a [*txlog.CopyError] and [etcdlog.ErrOtherCluster].
type StoppedError struct {
	// Name is the log's name.
	Name string
	// Reason says what has changed.
	Reason string
	// Objection is the error of a witness that has seen more of the log, or nil. If it is set,
	// records are lost and the log must be adopted.
	Objection error
}

func (e *StoppedError) Error() string {
	if e.Objection != nil {
		return fmt.Sprintf("pglog: log %s has stopped: %s, and records are lost: %v", e.Name,
			e.Reason, adoption.AddAdvice(e.Objection))
	}
	return fmt.Sprintf("pglog: log %s has stopped: %s, and decisions may be lost; run `gavel "+
		"log accept PLACE` if the server has every commit, and otherwise `gavel log adopt PLACE`",
		e.Name, e.Reason)
}

// Unwrap returns the errors that it matches.
func (e *StoppedError) Unwrap() []error {
	return []error{&txlog.CopyError{Dir: e.Name}, etcdlog.ErrOtherCluster}
}

// UnreachableError reports that the server has not answered. It matches [etcdlog.ErrUnreachable].
type UnreachableError struct{ Cause error }

func (e *UnreachableError) Error() string { return "no answer from PostgreSQL: " + e.Cause.Error() }

// Unwrap returns the errors that it matches.
func (e *UnreachableError) Unwrap() []error { return []error{etcdlog.ErrUnreachable, e.Cause} }

func sqlState(err error) string {
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pgErr.Code
	}
	return ""
}

// SQLSTATEs.
const (
	classInvalidAuthorization = "28"
	codeProtocolViolation     = "08P01"
	codeFeatureNotSupported   = "0A000"
	codeInvalidCatalogName    = "3D000"
	codeInvalidSchemaName     = "3F000"
	codeInsufficientPrivilege = "42501"
	codeUndefinedFunction     = "42883"
	codeUndefinedTable        = "42P01"
	codePrerequisiteState     = "55000"
)

// classifyError maps server errors that need an operator to errors that match etcdlog.ErrUnfit.
func (c *Client) classifyError(err error) error {
	switch code := sqlState(err); {
	case errors.Is(err, etcdlog.ErrUnfit):
		return err
	case code == codeInsufficientPrivilege, code == codeInvalidCatalogName,
		strings.HasPrefix(code, classInvalidAuthorization):
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case code == codeInvalidSchemaName, code == codeUndefinedTable:
		return c.noLogError()
	}
	return err
}

func (c *Client) noLogError() error { return fmt.Errorf("%w: %s", errNoLog, c.cfg.Name) }
