// Package locks judges histories of named locks: every answer that coordinators have given must be
// true in some order of the calls, and no lock may have two holders at once.
//
// A lock is free, or has a session and a token. Its lease may end between any two calls, and that
// alone would allow to give it to the next session too early. Therefore each answer also says until
// when the lock is the session's, and no other session may have it before, unless it was released.
package locks

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Act is what a call asks for.
type Act uint8

// The acts.
const (
	Acquire Act = iota
	Renew
	Release
)

// Answer is what a call was answered.
type Answer uint8

// The answers. Open: there was none, and the call may have an effect at any later time.
const (
	Open Answer = iota
	Yes
	Held
	Lost
)

// Never is the end of a call without an answer.
const Never = time.Duration(math.MaxInt64)

// Call is a call about a lock. Times count from any fixed moment.
type Call struct {
	Act           Act
	Name, Session string
	// Asked is the token of the request, and Token that of the answer.
	Asked, Token uint64
	Answer       Answer
	Begun, Ended time.Duration
	// Until is how long the answer gives the lock to the session, at least.
	Until time.Duration
}

// History gathers calls. It is safe for concurrent use.
type History struct {
	mu    sync.Mutex
	calls []Call
}

// Add adds a call.
func (h *History) Add(c Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, c)
}

// Calls returns the calls so far.
func (h *History) Calls() []Call {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.calls)
}

// Judge returns what is wrong with a history, or nothing. If the log was set back, it has forgotten
// who holds the locks, and only the tokens must differ.
func Judge(calls []Call, setBack bool) string {
	byToken, byName := map[uint64]Call{}, map[string][]Call{}
	for _, c := range calls {
		if first, known := byToken[c.Token]; known && c.Token != 0 && first.Session != c.Session {
			return fmt.Sprintf("token %d is given twice: %+v and %+v", c.Token, first, c)
		}
		byToken[c.Token] = c
		byName[c.Name] = append(byName[c.Name], c)
	}
	for _, of := range byName {
		if why := judge(of); why != "" && !setBack {
			return why
		}
	}
	return ""
}

// judge looks at the calls about one lock.
func judge(calls []Call) string {
	slices.SortFunc(calls, func(a, b Call) int { return cmp.Compare(a.Begun, b.Begun) })
	var history []porcupine.Operation
	text := "no order of these calls explains their answers:"
	for _, c := range calls {
		history = append(history, porcupine.Operation{Input: c, Call: int64(c.Begun),
			Return: int64(c.Ended)})
		text += fmt.Sprintf("\n\t%+v", c)
	}
	if !porcupine.CheckOperations(model(), history) {
		return text
	}
	for _, c := range calls {
		for _, next := range calls {
			if c.Answer == Yes && c.Act != Release && next.Act == Acquire && next.Answer == Yes &&
				next.Token > c.Token && next.Ended < c.Until && !released(calls, c, next) {
				return fmt.Sprintf("two hold the lock at once: %+v and %+v", c, next)
			}
		}
	}
	return ""
}

// released reports whether the session of c may have given its lock back before next had it.
func released(calls []Call, c, next Call) bool {
	return slices.ContainsFunc(calls, func(r Call) bool {
		return r.Act == Release && r.Session == c.Session && r.Begun <= next.Ended
	})
}

// state is a lock: who has it, with which token, and the highest token so far. A token of 0 is one
// that was in no answer.
type state struct {
	by          string
	token, last uint64
}

func model() porcupine.Model {
	m := porcupine.NondeterministicModel{
		Init: func() []any { return []any{state{}} },
		Step: func(s, input, _ any) (next []any) {
			for _, after := range s.(state).after(input.(Call)) {
				next = append(next, after)
			}
			return next
		},
	}
	return m.ToModel()
}

// after is what a lock can be after a call with this answer; nothing if it cannot have had it.
func (s state) after(c Call) []state {
	free := state{last: max(s.last, s.token)}
	mine := s.by == c.Session && (s.token == 0 || c.Asked == 0 || s.token == c.Asked)
	granted := state{by: c.Session, token: c.Token, last: c.Token}
	switch {
	case c.Answer == Open && c.Act == Acquire:
		return []state{s, {by: c.Session, last: free.last}}
	case c.Answer == Open && c.Act == Release && mine:
		return []state{s, free}
	case c.Answer == Held && s.by == "":
		return nil
	case c.Answer == Open, c.Answer == Held:
		return []state{s}
	case (c.Answer == Lost || c.Act == Release) && mine:
		return []state{free}
	case c.Answer == Lost, c.Act == Release:
		return []state{s}
	case mine && (s.token == c.Token || s.token == 0 && c.Token > s.last):
		return []state{granted}
	case c.Act == Acquire && c.Token > free.last:
		return []state{granted}
	}
	return nil
}
