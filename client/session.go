package client

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"

	"github.com/gavel-tx/gavel/txn"
)

// MaxSessionResources limits the databases whose positions a [Session] tracks. Further databases
// are read at their primaries.
const MaxSessionResources = 64

// maxSessionToken limits the length of a session token, in bytes.
const maxSessionToken = MaxSessionResources * (3*txn.MaxResourceNameLen + 32)

// Session ensures that reads at replicas include the caller's earlier writes and reads. It is safe
// for concurrent use.
//
//	ctx, session := client.WithSession(ctx)
//	err := c.InTx(ctx, transfer)                                // records the WAL positions
//	err = c.ReadTx(ctx, balance, bankA, client.Eventual)        // at a replica that has caught up
//
// Each successful InTx and ReadTx in a session costs one extra round trip to read the databases'
// WAL positions. A ReadTx at a replica costs two extra round trips, to open a snapshot that
// includes everything the session has seen.
type Session struct {
	mu         sync.Mutex
	watermarks map[string]watermark
	// unlisted applies to all databases beyond MaxSessionResources. It has no position.
	unlisted watermark
}

// watermark records how much of one database a session has seen.
type watermark struct {
	kind watermarkKind
	// position covers everything that the session has seen. It is set only for watermarkApplied.
	position txn.Position
}

// watermarkKind determines where the session may read. A higher kind is stricter, and a watermark's
// kind never decreases.
type watermarkKind uint8

const (
	// watermarkApplied: a replica that has applied the position is enough.
	watermarkApplied watermarkKind = iota
	// watermarkPrimary: the position is unknown, so the read must use the primary.
	watermarkPrimary
	// watermarkUnapplied: a transaction may have been committed, and not yet be applied, even at
	// the primary. The read must ask the coordinator.
	watermarkUnapplied
)

type sessionKey struct{}

// WithSession returns a copy of ctx with a new session.
func WithSession(ctx context.Context) (context.Context, *Session) {
	s := &Session{watermarks: map[string]watermark{}}
	return context.WithValue(ctx, sessionKey{}, s), s
}

// ContinueSession returns a copy of ctx with a session restored from a [Session.Token], which
// usually comes from another process. An empty token starts a new session.
func ContinueSession(ctx context.Context, token string) (context.Context, *Session, error) {
	ctx, s := WithSession(ctx)
	if len(token) > maxSessionToken {
		return ctx, s, fmt.Errorf("client: the token of a session must have at most %d bytes "+
			"(got %d)", maxSessionToken, len(token))
	}
	values, err := url.ParseQuery(token)
	if values.Has("") {
		s.unlisted.kind = watermarkPrimary
		if values.Get("") == "unapplied" {
			s.unlisted.kind = watermarkUnapplied
		}
		values.Del("")
	}
	if err != nil || len(values) > MaxSessionResources {
		return ctx, s, fmt.Errorf("client: not the token of a session: %.80q", token)
	}
	for name, v := range values {
		mark, err := parseWatermark(v[0])
		if err != nil || len(name) > txn.MaxResourceNameLen {
			return ctx, s, fmt.Errorf("client: not the token of a session: %.80q", token)
		}
		s.watermarks[name] = mark
	}
	return ctx, s, nil
}

// SessionFrom returns the session of ctx, or nil.
func SessionFrom(ctx context.Context) *Session {
	s, _ := ctx.Value(sessionKey{}).(*Session)
	return s
}

// Token encodes the session as a short string without spaces, for [ContinueSession]. It contains
// names of resources, and no data.
func (s *Session) Token() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	values := url.Values{}
	for name, mark := range s.watermarks {
		values.Set(name, mark.String())
	}
	switch s.unlisted.kind {
	case watermarkPrimary:
		values.Set("", "")
	case watermarkUnapplied:
		values.Set("", s.unlisted.String())
	}
	return values.Encode()
}

// String returns TIMELINE-LSN in hexadecimal, "primary" or "unapplied".
func (w watermark) String() string {
	switch w.kind {
	case watermarkPrimary:
		return "primary"
	case watermarkUnapplied:
		return "unapplied"
	}
	return fmt.Sprintf("%x-%x", w.position.Timeline, w.position.LSN)
}

func parseWatermark(text string) (watermark, error) {
	switch text {
	case "primary":
		return watermark{kind: watermarkPrimary}, nil
	case "unapplied":
		return watermark{kind: watermarkUnapplied}, nil
	}
	timeline, lsn, _ := strings.Cut(text, "-")
	t, err := strconv.ParseUint(timeline, 16, 32)
	if err != nil {
		return watermark{}, err
	}
	at, err := strconv.ParseUint(lsn, 16, 64)
	return watermark{position: txn.Position{Timeline: uint32(t), LSN: at}}, err
}

// watermarkOf returns a database's watermark. A nil session accepts any replica.
func (s *Session) watermarkOf(resource string) watermark {
	if s == nil {
		return watermark{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	mark, known := s.watermarks[resource]
	if !known {
		return s.unlisted
	}
	return mark
}

// PositionedBranch is implemented by branches at databases with replicas.
type PositionedBranch interface {
	Branch
	// Position returns the database's current WAL position. It is called after the branch has
	// ended.
	Position(ctx context.Context) (txn.Position, error)
}

// recordTransaction advances the watermarks after a transaction that returned result. A rolled-back
// transaction is skipped, because it exposes nothing beyond its error.
func (s *Session) recordTransaction(ctx context.Context, t *transaction, result error) {
	if _, aborted := result.(*AbortedError); s == nil || aborted {
		return
	}
	reported := t.result
	// A plain COMMIT, which has no id, is applied when it returns.
	applied := result == nil && (reported.ID.IsZero() ||
		t.settings.ack == txn.AckApplied && len(reported.Pending()) == 0)
	found := map[string]watermark{}
	for _, b := range reported.Branches {
		// This includes the branches of called processes.
		found[b.Resource] = watermark{kind: watermarkPrimary}
	}
	entries, _ := t.markEnded()
	marks := make([]watermark, len(entries))
	if applied {
		callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), notifyTimeout)
		defer cancel()
		queryPositions(callCtx, entries, marks)
	}
	for i, e := range entries {
		found[e.resource] = marks[i]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, mark := range found {
		if !applied {
			mark = watermark{kind: watermarkUnapplied}
		}
		s.advanceWatermark(name, mark)
	}
}

// queryPositions reads the WAL positions of all databases in parallel.
func queryPositions(ctx context.Context, entries []*branchEntry, marks []watermark) {
	numbers := make([]int, len(entries))
	for i := range entries {
		numbers[i] = i
	}
	runParallel(numbers, func(i int) {
		marks[i] = watermark{kind: watermarkPrimary}
		b, ok := entries[i].branch.(PositionedBranch)
		if !ok {
			return
		}
		if at, err := b.Position(ctx); err == nil {
			marks[i] = watermark{position: at}
		}
	})
}

// advanceWatermark raises a database's watermark to mark. The caller holds the lock.
func (s *Session) advanceWatermark(resource string, mark watermark) {
	old, known := s.watermarks[resource]
	switch {
	case !known && len(s.watermarks) == MaxSessionResources:
		s.unlisted.kind = max(s.unlisted.kind, watermarkPrimary, mark.kind)
		return
	case known && old.kind > mark.kind,
		known && old.kind == mark.kind && mark.position.Before(old.position):
		return
	}
	s.watermarks[resource] = mark
}
