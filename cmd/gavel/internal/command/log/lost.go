package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/witnesses"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// checkLogNotLost returns an error if there is no log where a coordinator had one, as its witness
// in dir or in one of the resources shows.
func checkLogNotLost(
	ctx context.Context, io ui.IO, at string, dir string, refs map[string]string,
) (err error) {
	// A server that cannot be read now may serve the creation, which no witness has agreed to.
	var unread error
	defer func() { err = cmp.Or(err, unread) }()
	isMissing := func() bool {
		_, _, err := statLog(ctx, io, at)
		if errors.Is(err, txlog.ErrNotALog) {
			return true
		}
		if errors.Is(err, etcdlog.ErrUnreachable) || errors.Is(err, etcdlog.ErrUnfit) {
			unread = err
		}
		return false // Other faults are those of the creation.
	}
	where := "a witness in the resources"
	var isUsed bool
	if dir != "" {
		if isUsed, err = witness.In(dir).Used(); err != nil {
			return &exit.Error{Code: exit.Refused, What: err.Error(), Err: err,
				Data: "Nothing was changed."}
		}
	}
	switch {
	case isUsed:
		where = "the witness in " + dir
	case len(refs) > 0 && isMissing():
		// A resource that is down must not delay a start on a log that exists.
		src := dsn.Source{Getenv: io.Getenv}
		if isUsed, err = witnesses.HaveSeenLog(ctx, src, refs); err != nil {
			return err
		}
	}
	// Another process may have created the log, and shown it to the witness, in the meantime.
	if !isUsed || !isMissing() {
		return nil
	}
	return &exit.Error{Code: exit.Refused, Err: txlog.ErrNotALog,
		What: fmt.Sprintf("There is no log in %s, but %s saw one.", at, where),
		Data: "Nothing was changed. Databases may have prepared branches whose outcome only " +
			"the missing log has.",
		Do: "Find the log, or its disk. If it is lost for good, `gavel recover --rebuild` " +
			"shows what it has left prepared, and creates one in its place. If you want a " +
			"separate log for the same databases, name its place, and leave out --config, " +
			"--resource and --witness."}
}
