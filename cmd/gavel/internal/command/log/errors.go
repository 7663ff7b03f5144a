package log

import (
	"errors"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// explainWriteError explains the error of a command that writes a log. A request to a server may
// take effect without an answer, and earlier steps of the command may have been done.
func explainWriteError(at string, err error) error {
	if e, ok := errors.AsType[*exit.Error](err); ok {
		return e // It is from before the first write.
	}
	e := exit.Classify(exit.WrapLogError(at, err))
	if errors.Is(err, etcdlog.ErrUnreachable) {
		e.Data = "If " + logstore.ServerName(at) + " has received its requests, the " +
			"command may have taken effect, or a part of it."
		e.Do += " Then `gavel log stat " + exit.QuotePlace(at) + "` shows the state of " +
			"the log."
	}
	return e
}
