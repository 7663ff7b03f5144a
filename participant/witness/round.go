package witness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/participant"
)

const (
	// stragglerTimeout limits how long a round that has a confirmation waits for other members.
	stragglerTimeout = 500 * time.Millisecond
	// callTimeout bounds a call to a member, which may outlast its round.
	callTimeout = 5 * time.Second
)

var (
	errPending = errors.New("no answer yet")
	errPaused  = errors.New("an operator has paused it")
)

// memberCall is the operation that a round performs on each member.
type memberCall func(context.Context, *member) (participant.Witnessed, error)

// round is one request, sent to all members in parallel.
type round struct {
	g *Group
	// responses buffers one response per member.
	responses chan response
	// missing maps each member without a usable response to the cause, initially errPending.
	missing map[*member]error
	// isWitnessed is set once a witness outside the log's server has agreed.
	isWitnessed bool
	// ownServer has the names of the members that have answered from the log's own server.
	ownServer []string
	hasLogs   bool
}

// startRound calls all members. Calls that have not started when ctx is done are skipped.
func (g *Group) startRound(ctx context.Context, call memberCall) *round {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := &round{g: g, responses: make(chan response, len(g.members)), missing: map[*member]error{},
		isWitnessed: g.cfg.File != nil}
	for _, m := range g.members {
		if r.missing[m] = g.ctx.Err(); r.missing[m] != nil {
			continue
		}
		if m.isPaused {
			r.missing[m] = errPaused
			continue
		}
		r.missing[m] = errPending
		g.calls.Go(func() {
			select {
			case m.sem <- struct{}{}:
				defer func() { <-m.sem }()
			case <-ctx.Done():
			}
			// A later round may have stored a later position already.
			if ctx.Err() == nil {
				r.responses <- g.callMember(m, call)
			}
		})
	}
	return r
}

// callMember makes one call. The caller holds m.sem.
func (g *Group) callMember(m *member, call memberCall) response {
	ctx, cancel := context.WithTimeout(g.ctx, callTimeout)
	defer cancel()
	seen, err := call(ctx, m)
	if err != nil {
		clear(m.finalFences)
	}
	isAbsent := errors.Is(err, errors.ErrUnsupported)
	if err == nil || isAbsent || isObjection(err) {
		m.mu.Lock()
		m.isSlow, m.identity = false, seen.Identity
		m.mu.Unlock()
		if m.isFailing && !isAbsent {
			g.cfg.Logger.Info("the witness at a resource is available again", "resource", m.name)
		}
		m.isFailing, m.isAbsent = false, isAbsent
	} else if !m.isFailing && !m.isAbsent && g.ctx.Err() == nil {
		m.isFailing = true
		g.cfg.Logger.Warn("cannot ask a resource as a witness; trying again", "resource", m.name,
			"err", err)
	}
	return response{m, seen, err}
}

// awaitResponses waits until all members respond or ctx is done, and returns the first objection.
// Unless needsAll is set, a confirmed round waits only until stragglerTimeout, and does not wait
// for members that are known to be slow.
func (r *round) awaitResponses(ctx context.Context, needsAll bool) error {
	timer := time.NewTimer(stragglerTimeout)
	defer timer.Stop()
	for beforeTimeout := true; ; {
		pending, responsive := r.countPending()
		canLeave := !needsAll && (r.isWitnessed || r.g.cfg.IsOptional)
		if pending == 0 || canLeave && (responsive == 0 || !beforeTimeout) {
			return nil
		}
		select {
		case a := <-r.responses:
			if err := r.recordResponse(a); err != nil {
				return err
			}
		case <-timer.C:
			beforeTimeout = false
			r.markSlowMembers()
		case <-ctx.Done():
			return nil
		}
	}
}

// countPending returns the number of pending calls, in total and excluding slow members.
func (r *round) countPending() (pending, responsive int) {
	for m, err := range r.missing {
		if !errors.Is(err, errPending) {
			continue
		}
		pending++
		m.mu.Lock()
		if !m.isSlow {
			responsive++
		}
		m.mu.Unlock()
	}
	return pending, responsive
}

// markSlowMembers marks the pending members as slow, so later rounds do not wait for them.
func (r *round) markSlowMembers() {
	for m, err := range r.missing {
		if errors.Is(err, errPending) {
			m.mu.Lock()
			m.isSlow = true
			m.mu.Unlock()
		}
	}
}

// recordResponse returns any objection as an error, even if the witness is on the log's server.
func (r *round) recordResponse(a response) error {
	switch {
	case isObjection(a.err):
		return a.member.wrapError(a.err)
	case errors.Is(a.err, errors.ErrUnsupported):
	case a.err != nil:
		r.missing[a.member] = a.err
		return nil
	case r.g.cfg.LogServer != nil && r.g.cfg.LogServer() == a.Identity.System:
		r.ownServer = append(r.ownServer, a.member.name)
	default:
		r.isWitnessed = true
	}
	r.hasLogs = r.hasLogs || a.HasLogs
	delete(r.missing, a.member)
	return nil
}

// result returns the result of a round without objections, as in the table at [Group].
func (r *round) result(needsAll bool) error {
	isEnough := r.isWitnessed || r.g.cfg.IsOptional
	switch {
	case len(r.missing) > 0 && (needsAll || !isEnough):
		return r.noAnswerError()
	case isEnough:
		return nil
	case len(r.ownServer) > 0:
		slices.Sort(r.ownServer)
		return fmt.Errorf("%w; a witness on the log's own server would be lost with the log (%s)",
			ErrNoWitness, strings.Join(r.ownServer, ", "))
	}
	return ErrNoWitness
}

// noAnswerError does not wrap the causes, so callers cannot mistake them for log failures.
func (r *round) noAnswerError() error {
	causes := map[string]string{}
	for m, err := range r.missing {
		causes[m.name] = fmt.Sprintf("resource %s: %v", m.name, err)
	}
	return fmt.Errorf("%w: %s", ErrNoAnswer, strings.Join(slices.Sorted(maps.Values(causes)), "; "))
}
