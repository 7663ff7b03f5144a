package exit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	nothingChanged = "Nothing was changed."
	// damagedLogEffect is why a damaged log is not opened: a record that can no longer be read may
	// have been a decision to commit, so its absence proves nothing.
	damagedLogEffect = nothingChanged + " The damaged part may have held decisions to commit, so " +
		"a missing record proves nothing."
)

// rule recognises an error by type or sentinel, and is nil for all others.
type rule func(error) *Error

// rules holds the rules in the order in which they are asked. A failed log comes before what it
// makes of the callers' requests; unreachable before unknown, since a question that nobody heard
// was not answered with "unknown".
func rules() []rule {
	return append(slices.Concat(witnessRules(), postgresRules(), etcdRules()),
		ruleFor(LogFailed, "Acknowledged decisions are durable. Outcomes of the last requests are "+
			"known when the log is opened again.", "Check the log's disk, then start the "+
			"coordinator again; it finishes the prepared branches.",
			coordinator.ErrFailed, txlog.ErrFailed),
		matchLocked, matchCopied, matchMoved,
		ruleFor(Refused, nothingChanged+" An empty log in place of a lost one would roll back "+
			"branches that were decided to commit, so it is never created automatically.", "If no "+
			"log was ever kept there, create one with `gavel log init DIR`. If one was, find that "+
			"log first. If it is lost for good, `gavel recover --rebuild` shows what it has left "+
			"prepared, and creates one in its place.",
			txlog.ErrNotALog),
		matchCorrupt,
		ruleFor(Refused, nothingChanged,
			"Use the version of gavel that wrote this log, or a newer one.",
			txlog.ErrVersion, record.ErrUnknownType),
		ruleFor(Refused, nothingChanged, "Do not run a coordinator on this log; `gavel log dump "+
			"DIR` prints its records.", protocol.ErrContradiction, record.ErrMalformed),
		matchUnwritable,
		matchDamagedKeys,
		ruleFor(Refused, nothingChanged, "A key is kept for --retention. Start the coordinator "+
			"again, with a shorter --retention if clients repeat requests sooner than that, and "+
			"move the log when fewer keys are left. Or move it to PostgreSQL.",
			coordinator.ErrManyKeys),
		ruleFor(Refused, "No transaction was changed.", "The log is older than its last use, for "+
			"example a snapshot of its volume. Find the newest copy. If that is lost, `gavel log "+
			"adopt DIR` gives this one its own id.", participant.ErrRegression),
		ruleFor(Refused, "No transaction was changed.", "Another coordinator has taken over this "+
			"log, or a copy of it. Find it, and use that one.", participant.ErrFenced),
		ruleFor(Refused, nothingChanged, "Choose another place, or use the log that is there.",
			txlog.ErrExists),
		ruleFor(LogFailed, "Every acknowledged decision is durable.",
			"Free space on the log's disk, then start again.", txlog.ErrNoSpace),
		ruleFor(Refused, "Nothing was started.", "Give --tls-cert, --tls-key and --tls-ca. Use "+
			"--insecure only if every machine that can reach the address may read and change the "+
			"traffic.", transport.ErrPlaintext),
		matchInterrupted,
		ruleFor(Unreachable, "This command changed nothing.",
			"Check the address, and that the coordinator is running.", remote.ErrUnreachable),
		matchRefusal,
		ruleFor(Unknown, "The outcome is unknown: committed, rolled back, or still undecided.",
			"Ask again with gavel tx show ID.", txn.ErrUnknown),
		ruleFor(Unreachable, "This command changed nothing.",
			"Try again, with a longer --timeout if the other side is slow.",
			context.DeadlineExceeded))
}

// ruleFor recognises errors that wrap one of these.
func ruleFor(code Code, data, do string, targets ...error) rule {
	return func(err error) *Error {
		wraps := func(target error) bool { return errors.Is(err, target) }
		if !slices.ContainsFunc(targets, wraps) {
			return nil
		}
		return &Error{Code: code, Data: data, Do: do}
	}
}

func matchInterrupted(err error) *Error {
	if !errors.Is(err, context.Canceled) {
		return nil
	}
	return &Error{Code: Interrupted, What: "interrupted"}
}

// adjustIfUnconfirmed corrects e if its act may have been done. The rules look only at the last
// attempt.
func adjustIfUnconfirmed(e *Error) *Error {
	if errors.Is(e.Err, remote.ErrUnconfirmed) {
		e.Data = "The request may have taken effect, or still may: an attempt was not answered."
		e.Do = "`gavel audit` shows whether it has. It is safe to run the command again."
	}
	return e
}

func matchLocked(err error) *Error {
	l, ok := errors.AsType[*txlog.LockedError](err)
	if !ok {
		return nil
	}
	holder := "another process"
	switch {
	case l.PID != 0:
		holder = fmt.Sprintf("process %d on host %s", l.PID, l.Host)
	case l.Host != "":
		holder = "the coordinator at " + l.Host
	}
	return &Error{Code: Refused, What: fmt.Sprintf("the log in %s is in use by %s", l.Dir, holder),
		Data: nothingChanged + " Two coordinators on one log could decide the same transaction " +
			"differently.",
		Do: fmt.Sprintf("Stop %s first, or name another place.", holder)}
}

func matchCopied(err error) *Error {
	c, ok := errors.AsType[*txlog.CopyError](err)
	if !ok {
		return nil
	}
	return &Error{Code: Refused,
		What: c.Dir + " is a copy of a log: it was restored, or moved between file systems",
		Data: nothingChanged + " The original log may hold decisions that this copy lacks.",
		Do: fmt.Sprintf("Use the original. If it is lost, `gavel log adopt %s` gives this copy "+
			"its own id.", QuotePlace(c.Dir))}
}

// matchMoved is for a log that has given up its place.
func matchMoved(err error) *Error {
	a, ok := errors.AsType[*txlog.AwayError](err)
	switch {
	case !ok:
		return nil
	case a.To == "":
		return &Error{Code: Refused, Data: nothingChanged,
			What: "the adoption of the log in " + a.Dir + " was interrupted",
			Do:   "Run `gavel log adopt DIR` to finish it."}
	case !a.Done:
		return &Error{Code: Refused,
			What: "the move of the log in " + a.Dir + " to " + a.To + " was interrupted",
			Data: nothingChanged + " Until the move is finished, the log is at neither place.",
			Do:   "Run the same `gavel log move` again."}
	}
	return &Error{Code: Refused, What: "the log in " + a.Dir + " was moved to " + a.To,
		Data: nothingChanged, Do: "Use it there."}
}

func matchCorrupt(err error) *Error {
	c, ok := errors.AsType[*txlog.CorruptionError](err)
	if !ok {
		return nil
	}
	return &Error{Code: Refused,
		What: fmt.Sprintf("the log is damaged: %s, offset %d: %v", c.File, c.Offset, c.Err),
		Data: damagedLogEffect,
		Do: "Run `gavel log verify DIR` to see all damage, and `gavel log dump DIR` to see the " +
			"remaining records. Restore the undamaged disk or its newest copy."}
}

// matchDamagedKeys is about a move. A coordinator runs with such damage.
func matchDamagedKeys(err error) *Error {
	d, ok := errors.AsType[*keytable.DamageError](err)
	if !ok {
		return nil
	}
	return &Error{Code: Refused, What: d.Error(), Data: "The log was not moved.",
		Do: "Run `gavel log verify DIR` to see all damage. Repeat the command after the repair."}
}

// matchRefusal speaks with the words of the API.
func matchRefusal(err error) *Error {
	if o, ok := errors.AsType[*wire.OutcomeError](err); ok {
		return &Error{Code: ForOutcome(o.Result.Outcome)}
	}
	r, ok := errors.AsType[*txn.Refusal](err)
	if !ok {
		return nil
	}
	effect := cmp.Or(r.Effect, "nothing was changed")
	e := &Error{Code: Refused, What: r.Message,
		Data: strings.ToUpper(effect[:1]) + effect[1:] + "."}
	if r.Field != "" && r.Field != "transaction_id" { // the message has the id
		e.What = r.Field + ": " + r.Message
	}
	switch r.Reason {
	case txn.ReasonNotFound, txn.ReasonForgotten, txn.ReasonNotRecorded:
		e.Code = Failure
	case txn.ReasonInvalid:
		e.Code = Usage
	case txn.ReasonRolledBack:
		e.Code = Aborted
	case txn.ReasonNotReady, txn.ReasonShutdown, txn.ReasonStandby,
		txn.ReasonLogUnreachable, txn.ReasonIssuer:
		e.Code = Unreachable
	}
	if why, ok := wire.Explain(string(r.Reason)); ok {
		e.Do = why.Do
	}
	return e
}

// ForOutcome is the exit code that tells a transaction's outcome to a script: 0 committed, 6 rolled
// back, 5 not known (yet), 1 heuristic or forgotten.
func ForOutcome(o txn.Outcome) Code {
	switch o {
	case txn.OutcomeCommitted:
		return OK
	case txn.OutcomeRolledBack:
		return Aborted
	case txn.OutcomeUnknown:
		return Unknown
	}
	return Failure
}

// isDiskFailure reports whether a disk has failed. That may pass, and a service must try again: it
// is what ends a coordinator later, too.
func isDiskFailure(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENXIO) ||
		errors.Is(err, syscall.ESTALE)
}

// WrapLogError puts the place of the log, a directory or an address, into the advice about one that
// could not be opened.
func WrapLogError(dir string, err error) error {
	if err == nil {
		return nil
	}
	if isDiskFailure(err) {
		err = fmt.Errorf("%w: %w", txlog.ErrFailed, err)
	}
	e := *Classify(withLogPlace(dir, err))
	if errors.Is(err, etcdlog.ErrUnreachable) && !strings.HasPrefix(strings.ToLower(dir), "etcd:") {
		e.Do = postgresUnreachableFix
	}
	filled := "${1} " + strings.ReplaceAll(QuotePlace(dir), "$", "$$")
	e.What = placeArgPattern.ReplaceAllString(e.What, filled)
	e.Do = placeArgPattern.ReplaceAllString(e.Do, filled)
	return &e
}

// placeArgPattern finds the commands whose argument is the place of the log.
var placeArgPattern = regexp.MustCompile(`(gavel log [a-z]+( --[a-z-]+)*|--data) (DIR|PLACE)\b`)

// QuotePlace is the place of a log as a word of a command to paste: a URL may have a ? or a &.
func QuotePlace(place string) string { return ui.ShellJoin(place) }
