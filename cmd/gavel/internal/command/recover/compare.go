package recover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// comparison reads a log in order and asks a resource, in batches, for the branches that the log
// says are committed. So a log may be larger than memory.
type comparison struct {
	lossReport
	historian participant.Historian
	limit     int
	// registered is the identity that the log expects of the resource now.
	registered txn.Identity

	names    map[protocol.RM]string
	kinds    map[protocol.RM]string
	clock    recordClock
	coverage coverage
	// batchTxs are the transactions of the next batch, and batchBranches what is asked for them.
	batchTxs      []loss
	batchBranches []participant.Branch
	// snapshotCommits are the decisions of the log's snapshot: frames before it may have them with
	// their time.
	snapshotCommits map[txn.ID]protocol.CommitRecord
	// delegates are the branches to which running decisions are left. COMMIT does not list them.
	delegates    map[txn.ID]protocol.CommitBranch
	closeReasons map[txn.ID]string
	// reused counts those that are there unless the database was set back on its timeline, which
	// setBack says that it was.
	reused  int
	setBack bool
	// lastResources are the resources as the log recorded them last.
	lastResources map[protocol.RM]protocol.ResourceRecord
	// lastCounted is the last transaction that was counted, and as what: it may have several
	// branches.
	lastCounted struct {
		id       txn.ID
		standing txn.Standing
	}
}

func newComparison(r restoredOptions, historian participant.Historian) *comparison {
	return &comparison{
		lossReport: lossReport{Resource: r.name, Missing: []loss{}, Because: []string{}},
		historian:  historian, limit: r.limit, names: map[protocol.RM]string{},
		kinds:           map[protocol.RM]string{},
		snapshotCommits: map[txn.ID]protocol.CommitRecord{},
		delegates:       map[txn.ID]protocol.CommitBranch{}, closeReasons: map[txn.ID]string{},
		lastResources: map[protocol.RM]protocol.ResourceRecord{}}
}

// scanLog compares the whole log, with what is left of it below its snapshot.
func (c *comparison) scanLog(ctx context.Context, src logSource) (err error) {
	entry := func(e txlog.Entry) error { return c.handleEntry(ctx, e) }
	c.clock.coarse = logstore.IsShared(src.at)
	err = src.store.Dump(ctx, txlog.Visitor{Entry: entry,
		Frame: func(f txlog.FrameInfo) error { c.clock.set(f.Time); return nil }})
	if err == nil {
		err = c.flushRemaining(ctx)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return &exit.Error{Code: exit.Unreachable, Err: err,
			What: "the time limit ended before the whole log was compared",
			Data: "Nothing was changed.", Do: "Run this again with a longer --timeout."}
	}
	if _, fromResource := errors.AsType[resourceError](err); fromResource {
		return &exit.Error{Code: exit.Unreachable, Err: err, What: err.Error(),
			Data: "Nothing was changed.",
			Do:   exit.NoAnswerFix}
	}
	return exit.WrapLogError(src.at, err)
}

// flushRemaining asks for the rest. Of decisions that only the snapshot has, nothing tells the
// time.
func (c *comparison) flushRemaining(ctx context.Context) error {
	c.clock.now = time.Time{}
	byAge := func(a, b protocol.CommitRecord) int { return bytes.Compare(a.ID[:], b.ID[:]) }
	for _, r := range slices.SortedFunc(maps.Values(c.snapshotCommits), byAge) {
		if err := c.enqueueCommit(ctx, r); err != nil {
			return err
		}
	}
	return c.flushBatch(ctx)
}

// resourceError is an error of the resource, not of the log.
type resourceError struct{ error }

func (e resourceError) Unwrap() error { return e.error }

func (c *comparison) handleEntry(ctx context.Context, e txlog.Entry) error {
	r, err := record.Decode(e.Record)
	if err != nil {
		return err
	}
	c.coverage.addRecord(r, e.FromSnapshot)
	if !e.FromSnapshot {
		c.clock.advance(r)
		if c.Since.IsZero() {
			c.Since = c.clock.now
		}
	}
	switch r := r.(type) {
	case protocol.ResourceRecord:
		c.recordResource(r, e.FromSnapshot)
	case protocol.DelegateRecord:
		if _, later := c.delegates[r.ID]; !later {
			c.delegates[r.ID] = r.Branches[0]
		}
	case protocol.AbortRecord:
		delete(c.delegates, r.ID)
	case protocol.OperatorRecord:
		c.closeReasons[r.ID] = r.Reason
	case protocol.CommitRecord:
		if e.FromSnapshot {
			c.snapshotCommits[r.ID] = r
			return nil
		}
		delete(c.snapshotCommits, r.ID)
		err = c.enqueueCommit(ctx, r)
		if c.coverage.oldest.IsZero() && len(c.batchTxs) > 0 {
			c.coverage.oldest = r.ID
		}
	}
	return err
}

// recordResource notes the name of a resource. If an operator has accepted a database that was set
// back, its position falls.
func (c *comparison) recordResource(r protocol.ResourceRecord, fromSnapshot bool) {
	c.names[r.RM], c.kinds[r.RM] = r.Name, r.Kind
	if fromSnapshot {
		return
	}
	before := c.lastResources[r.RM]
	c.lastResources[r.RM] = r
	if r.Name == c.Resource && r.Identity == before.Identity && r.Position.Before(before.Position) {
		c.setBack = true
	}
}

// enqueueCommit takes a decision into the next batch if it is about several resources and this is
// one.
func (c *comparison) enqueueCommit(ctx context.Context, r protocol.CommitRecord) error {
	branches := r.Branches
	if d, ok := c.delegates[r.ID]; ok {
		delete(c.delegates, r.ID)
		branches = append(slices.Clone(branches), d)
	}
	l := loss{ID: r.ID, Label: r.Label, Time: c.clock.now, Others: []string{}}
	var here []participant.Branch
	for _, b := range branches {
		if name := c.names[b.RM]; name == c.Resource {
			here = append(here, participant.Branch{Name: txn.NameOf(r.ID, b.Branch),
				Evidence: b.Evidence})
		} else {
			l.addBranch(name, c.kinds[b.RM], b)
		}
	}
	if len(here) == 0 || len(l.Others) == 0 {
		return nil
	}
	if len(c.batchBranches)+len(here) > participant.MaxBatch {
		if err := c.flushBatch(ctx); err != nil {
			return err
		}
	}
	for _, b := range here {
		c.batchTxs, c.batchBranches = append(c.batchTxs, l), append(c.batchBranches, b)
	}
	return nil
}

// flushBatch asks for the batch.
func (c *comparison) flushBatch(ctx context.Context) error {
	if len(c.batchBranches) == 0 {
		return nil
	}
	found, err := c.historian.Recall(ctx, c.batchBranches)
	if err == nil && len(found) != len(c.batchBranches) {
		err = fmt.Errorf("%d answers for %d branches", len(found), len(c.batchBranches))
	}
	if err != nil {
		return resourceError{fmt.Errorf("resource %s: %w", c.Resource, err)}
	}
	for i, f := range found {
		c.countFinding(c.batchTxs[i], c.batchBranches[i].Evidence, f)
	}
	c.batchTxs, c.batchBranches = c.batchTxs[:0], c.batchBranches[:0]
	return nil
}

func (c *comparison) countFinding(l loss, vote txn.Evidence, f participant.Finding) {
	if at := f.Evidence.Identity; !at.IsZero() && at != vote.Identity && at != c.registered &&
		(f.Standing == txn.StandingCommitted || f.Standing == txn.StandingRolledBack) {
		// The server may be a former primary, or a replica that is still catching up.
		f = participant.Finding{Standing: txn.StandingGone, Reason: "another server has " +
			"committed them, and this server was not accepted with --accept-identity"}
	}
	c.coverage.addFinding(l.ID, vote, f)
	now := f.Evidence
	never := f.Standing == txn.StandingRolledBack && now.Timeline == vote.Timeline &&
		now.XID <= vote.XID
	if now.Identity == vote.Identity && (never || now.Position.Before(vote.Position)) {
		c.setBack = true
	}
	if c.lastCounted.id == l.ID && c.lastCounted.standing == f.Standing {
		return
	}
	c.lastCounted.id, c.lastCounted.standing = l.ID, f.Standing
	switch f.Standing {
	case txn.StandingCommitted:
		if now.Timeline == vote.Timeline {
			c.reused++
		} else {
			c.There++
		}
	case txn.StandingPrepared:
		c.Prepared++
	case txn.StandingRolledBack:
		if len(c.Missing) == c.limit {
			c.LeftOut++
			return
		}
		c.Missing = append(c.Missing, l)
	default:
		c.countUnknown(1, f.Reason)
	}
}

// maxReasons bounds the reasons that are shown.
const maxReasons = 10

func (c *comparison) countUnknown(n int, why string) {
	c.Unknown += n
	if !slices.Contains(c.Because, why) && len(c.Because) < maxReasons {
		c.Because = append(c.Because, why)
	}
}

func (c *comparison) result() lossReport {
	switch {
	case !c.setBack:
		c.There += c.reused
	case c.reused > 0:
		c.countUnknown(c.reused,
			"the database was restored without a new timeline, so it may have "+
				"given their numbers to other transactions")
	}
	for i := range c.Missing {
		c.Missing[i].Closed = c.closeReasons[c.Missing[i].ID]
	}
	c.Gaps = c.coverage.findGaps()
	return c.lossReport
}

// recordClock tells when records were written. The frames of a log in a directory have their time.
// A shared log has that of each start, and a mark for each minute that follows.
type recordClock struct {
	coarse                bool
	now, started          time.Time
	uptime, uptimeAtStart protocol.Instant
}

func (c *recordClock) set(t time.Time) { c.now = t }

func (c *recordClock) advance(r protocol.Record) {
	if !c.coarse {
		return
	}
	switch r := r.(type) {
	case protocol.OpenRecord:
		c.started, c.uptimeAtStart = time.Unix(0, r.Wall).UTC(), c.uptime
		c.now = c.started
	case protocol.MarkRecord:
		if c.uptime = r.Uptime; !c.started.IsZero() {
			c.now = c.started.Add(time.Duration(r.Uptime - c.uptimeAtStart))
		}
	}
}
