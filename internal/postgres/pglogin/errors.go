package pglogin

import (
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// codeInvalidPassword is the SQLSTATE of a wrong password.
const codeInvalidPassword = "28P01"

// ExplainError puts the server's answer first in the text of a connection error. It returns other
// errors, and nil, unchanged.
//
// pgx lists its attempts in order. With sslmode=prefer and a server without TLS, each list starts
// with "tls error", whatever the server answered to the second attempt.
func ExplainError(err error) error {
	failed, ok := errors.AsType[*pgconn.ConnectError](err)
	if !ok {
		return err
	}
	attempts, ok := failed.Unwrap().(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	var answers, others []string
	for _, attempt := range attempts.Unwrap() {
		switch answer, ok := errors.AsType[*pgconn.PgError](attempt); {
		case !ok:
			others = append(others, attempt.Error())
		case answer.Code == codeInvalidPassword: // The earlier attempts do not matter.
			answers, others = []string{attempt.Error()}, nil
		default:
			answers = append(answers, attempt.Error())
		}
	}
	if answers == nil {
		return err
	}
	text := fmt.Sprintf("failed to connect to `user=%s database=%s`: %s", failed.Config.User,
		failed.Config.Database, strings.Join(append(answers, others...), "; another attempt: "))
	return &explainedError{strings.Replace(err.Error(), failed.Error(), text, 1), err}
}

type explainedError struct {
	text  string
	cause error
}

func (e *explainedError) Error() string { return e.text }

func (e *explainedError) Unwrap() error { return e.cause }
