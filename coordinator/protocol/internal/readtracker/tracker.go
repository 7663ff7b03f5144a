package readtracker

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

const (
	second = Instant(1e9)

	// MaxEnded bounds the ended transactions that are remembered.
	MaxEnded = 100_000
	// MaxWaiting limits each of four queues: starts, readers of the next hold, checks and barriers.
	MaxWaiting = 1000
	// TokenLifetime is the minimum validity of a token, unless MaxEnded is exceeded.
	TokenLifetime = 3600 * second
	// MaxWait bounds the wait of a call.
	MaxWait = 5 * second
)

// Tracker tracks the consistent reads of one epoch. It is not safe for concurrent use.
type Tracker struct {
	lastMoment moment
	entries    map[txn.ID]*entry
	histories  map[RM]*history

	// isRecording means that a token may be in use. oldestToken is the oldest valid token, and
	// recordUntil is when the newest token expires.
	isRecording bool
	oldestToken moment
	recordUntil Instant
	// visible lists the transactions that a snapshot may show, in the order in which they became
	// visible; some may have ended. ended lists the ended transactions with writes, oldest first.
	visible []*entry
	ended   []footprint

	// starts holds the Start calls that wait for a resource. checks holds the Check calls that wait
	// for a transaction.
	starts []pendingStart
	checks []*pendingCheck
	hold   hold
	// barriers is the state for read committed across databases.
	barriers barriers
	// timer is at or before the earliest deadline of a waiting call.
	timer Instant
	// isDirty: a waiting call may have become ready since the last Advance.
	isDirty bool
	replies []Reply
	// branchBuffer is empty: only its capacity is used.
	branchBuffer []Branch
}

// moment numbers decisions and tokens. An epoch begins at 1, and earlier decisions are at 0.
type moment uint64

// Reply answers Start with Token, and Check with Stale: the resources that need a new snapshot.
type Reply struct {
	Req   ReqID
	Token string
	Stale []string
	// Barrier is the transaction whose barrier is passed, or zero.
	Barrier txn.ID
	Err     error
	// NeedsProof: the reply is valid only if this coordinator still owns the log. A deposed
	// coordinator does not know the transactions of its successor.
	NeedsProof bool
}

// New returns the tracker of an epoch.
func New() *Tracker {
	return &Tracker{lastMoment: 1, entries: map[txn.ID]*entry{}, histories: map[RM]*history{}}
}

// Advance returns the replies that are ready. If a hold (a pause of commits for readers) ends,
// Advance returns early with holdEnded set. The caller must then resume the held transactions and
// call Advance again.
func (r *Tracker) Advance(env Env) (replies []Reply, holdEnded bool) {
	if !r.isDirty {
		return nil, false
	}
	r.isDirty = false
	r.dropEndedFromVisible()
	r.advanceBarriers(env)
	r.starts = slices.DeleteFunc(r.starts, func(s pendingStart) bool {
		return r.tryAnswerStart(env, s)
	})
	if holdEnded = r.advanceHold(env); holdEnded {
		r.isDirty = true
	} else {
		r.checks = slices.DeleteFunc(r.checks, func(c *pendingCheck) bool {
			return r.tryAnswerCheck(env, c)
		})
	}
	replies, r.replies = r.replies, nil
	return replies, holdEnded
}

// Tick advances the clock. Call Advance afterwards.
func (r *Tracker) Tick(now Instant) {
	if r.timer != 0 && now >= r.timer {
		r.timer, r.isDirty = 0, true
	}
	isIdle := len(r.checks) == 0 && !r.hold.isActive && len(r.hold.queue) == 0
	if r.isRecording && now >= r.recordUntil && isIdle {
		r.isRecording, r.visible, r.ended = false, nil, nil
	}
}

// NextTimer returns the time at which the next Tick is needed, or zero.
func (r *Tracker) NextTimer() Instant { return r.timer }

// Cancel removes a waiting request, which then gets no reply.
func (r *Tracker) Cancel(req ReqID) {
	r.starts = slices.DeleteFunc(r.starts, func(s pendingStart) bool { return s.req == req })
	r.checks = slices.DeleteFunc(r.checks, func(c *pendingCheck) bool { return c.req == req })
	r.hold.removeReader(req)
	r.barriers.waiting = slices.DeleteFunc(r.barriers.waiting, func(b *pendingBarrier) bool {
		return b.Req == req
	})
}

func (r *Tracker) nextMoment() moment {
	r.lastMoment++
	return r.lastMoment
}

func (r *Tracker) armTimer(at Instant) {
	if r.timer == 0 || at < r.timer {
		r.timer = at
	}
}

func (r *Tracker) reply(reply Reply) { r.replies = append(r.replies, reply) }

// replyDeadline returns a deadline shortly before callerDeadline, and at most MaxWait from now.
func replyDeadline(now, callerDeadline Instant) Instant {
	if callerDeadline == 0 {
		return now + MaxWait
	}
	return now + min(MaxWait, (callerDeadline-now)*9/10)
}
