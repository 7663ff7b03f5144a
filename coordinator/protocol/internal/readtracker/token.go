package readtracker

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// pendingStart is a Start that waits until its resources can be read.
type pendingStart struct {
	txn.ReadStart

	req      ReqID
	deadline Instant
	// full is set instead of ReadStart for a full hold.
	full *fullHold
}

// Start requests a token. It waits for resources that have not responded or been listed yet,
// because applications often start together with the coordinator. The deadline is the caller's, or
// zero for none. If Start returns an error, no Reply follows.
func (r *Tracker) Start(env Env, req ReqID, s txn.ReadStart, deadline Instant) error {
	if n := len(r.starts); n >= MaxWaiting {
		return txn.Refusef(txn.ReasonOverloaded, "", "%d reads wait for resources, and that is "+
			"the limit", n)
	}
	r.starts = append(r.starts,
		pendingStart{ReadStart: s, req: req, deadline: replyDeadline(env.Now, deadline)})
	r.isDirty = true
	return nil
}

// tryAnswerStart replies to s or queues it until commits are paused (see hold). It reports false if
// s must keep waiting.
func (r *Tracker) tryAnswerStart(env Env, s pendingStart) bool {
	if s.full != nil {
		return r.tryQueueFull(env, s)
	}
	resources, err := r.resolveResources(env, s.Resources)
	reason := txn.ReasonOf(err)
	if env.Now < s.deadline && (reason == txn.ReasonNotReady || reason == txn.ReasonNoResource) {
		r.armTimer(s.deadline)
		return false
	}
	if err != nil {
		r.reply(Reply{Req: s.req, Err: err})
		return true
	}
	r.startRecording(env)
	if s.Hold {
		r.queueForHold(holdReader{req: s.req, resources: resources})
		return true
	}
	at := r.nextMoment()
	r.reply(Reply{Req: s.req, Token: formatToken(env, at, at)})
	return true
}

func (r *Tracker) resolveResources(env Env, names []string) (all []RM, err error) {
	for _, name := range names {
		res, err := env.Resource("resources", name)
		if err != nil {
			return nil, err
		}
		if !r.histories[res.RM].isComplete(res) {
			return nil, txn.Refusef(txn.ReasonNotReady, "resources", unlistedFormat, name).At(name)
		}
		all = append(all, res.RM)
	}
	return all, nil
}

// formatToken encodes the token's moment, and the moment before which a strict read must show every
// decision.
func formatToken(env Env, at, strictFrom moment) string {
	return fmt.Sprintf("%s-%d-%d-%d", env.Log, env.Epoch, at, strictFrom)
}

// parseToken rejects a token of another epoch, or older than the remembered transactions.
func (r *Tracker) parseToken(env Env, token string) (at, strictFrom moment, err error) {
	f := strings.Split(token, "-")
	if len(f) != 4 {
		return 0, 0, malformedTokenError(token)
	}
	a, err1 := strconv.ParseUint(f[2], 10, 64)
	b, err2 := strconv.ParseUint(f[3], 10, 64)
	at, strictFrom = moment(a), moment(b)
	switch {
	case err1 != nil || err2 != nil || strictFrom > at:
		return 0, 0, malformedTokenError(token)
	case formatToken(env, at, strictFrom) != token || at > r.lastMoment:
		return 0, 0, expiredError("the token is of another epoch of the coordinator, which did " +
			"not see all transactions since")
	case !r.isRecording || at < r.oldestToken:
		return 0, 0, expiredError("too many transactions have ended since it was taken, or too " +
			"much time has passed")
	}
	return at, strictFrom, nil
}

func malformedTokenError(token string) error {
	return txn.Refusef(txn.ReasonInvalid, "token", "%.64q is not a token of StartRead", token)
}

func expiredError(format string, args ...any) error {
	return txn.Refusef(txn.ReasonReadExpired, "token", format+"; start the read again", args...)
}
