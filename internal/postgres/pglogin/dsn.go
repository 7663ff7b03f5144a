package pglogin

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// passwordPair matches a password's keyword and the rest of the text. In libpq's form, a keyword
// without a value takes the next pair as its value: the user of "user= password=x" is "password=x".
var passwordPair = regexp.MustCompile(`(?s)^(ssl)?password=.*`)

// quotedPassword is passwordPair in the middle of an error.
var quotedPassword = regexp.MustCompile(`(?is)"?(ssl)?password\s*=.*`)

// ParseDSN is pgxpool.ParseConfig with errors that contain no secret; pgx removes only those that
// it recognizes. The text of an error begins with "DSN: ".
func ParseDSN(dsn string) (*pgxpool.Config, error) {
	if err := checkFileSizes(dsn); err != nil {
		return nil, err
	}
	config, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		return nil, redactParseError(err)
	}
	c := config.ConnConfig
	printed := append(slices.Collect(maps.Values(c.RuntimeParams)), c.Host, c.User, c.Database)
	if slices.ContainsFunc(printed, passwordPair.MatchString) {
		return nil, &DSNError{Reason: "the keyword before the password has no value; remove the " +
			"keyword, or write '' for an empty value"}
	}
	return config, nil
}

// User returns the role that a DSN logs in as, or "" if the DSN is invalid.
func User(dsn string) string {
	config, err := ParseDSN(dsn)
	if err != nil {
		return ""
	}
	return config.ConnConfig.User
}

// DSNError is the error of [ParseDSN].
type DSNError struct {
	// Reason does not quote the DSN.
	Reason string
	// cause is that of pgx, without its ConnString, or nil.
	cause error
}

func (e *DSNError) Error() string { return "DSN: " + e.Reason }

// Unwrap lets callers find a *pgconn.ParseConfigError.
func (e *DSNError) Unwrap() error { return e.cause }

func redactParseError(err error) *DSNError {
	bad, ok := errors.AsType[*pgconn.ParseConfigError](err)
	if !ok {
		return &DSNError{Reason: "failed to parse"}
	}
	bad.ConnString = ""
	whole := strings.TrimPrefix(bad.Error(), "cannot parse ``: ")
	why := whole
	if strings.HasPrefix(why, "failed to parse") {
		why, _, _ = strings.Cut(why, " (") // the details of a syntax error quote the DSN
	}
	why = quotedPassword.ReplaceAllLiteralString(why, "…")
	if why == whole {
		return &DSNError{Reason: why, cause: bad} // with its own cause, such as a missing file
	}
	return &DSNError{Reason: why, cause: pgconn.NewParseConfigError("", why, nil)}
}
