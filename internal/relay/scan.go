package relay

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/relay/broker"
)

const (
	// fullScanInterval is the time between two readings of the whole table. They find what an
	// operator has changed by hand.
	fullScanInterval = time.Minute
	// writerPollInterval is the least time between two readings of pg_locks, which stop all
	// locking.
	writerPollInterval = 50 * time.Millisecond
	// scanPauseFactor is how many times as long as a scan the pause after it is.
	scanPauseFactor = 4
	// maxIncrementalRows limits the messages above the watermark that are read without a full scan.
	maxIncrementalRows = 50_000
	// firstLoad is how many ids of a topic are read at first.
	firstLoad = 10_000
)

// scanner keeps the queue up with the table, and mostly reads only the messages above a watermark.
//
// Ids are drawn before the commit, so a low id can appear after a high one. But its transaction
// had a lock on the table before the high one was visible. So the watermark moves to a visible id
// when all transactions have ended that had this lock afterwards, and the table was read once more.
// Each reading is one statement, which sees all earlier messages of a lane with a later one.
type scanner struct {
	table   *table
	queue   *queue
	brokers broker.Brokers

	// watermark: the queue has all messages up to it, except those of partial topics.
	watermark int64
	// highest is the highest id that was visible.
	highest int64
	// candidate is the next watermark, once the writers have ended.
	candidate int64
	writers   []string
	// sequence is the file of the sequence of ids. It changes when they start again.
	sequence uint32

	nextScan, nextFullScan, nextWriterPoll time.Time
}

// scan adds new messages to the queue, and reports whether it was time for that.
func (s *scanner) scan(ctx context.Context) (bool, error) {
	began := time.Now()
	if began.Before(s.nextScan) {
		return false, nil
	}
	if err := s.pollWriters(ctx, began); err != nil {
		return false, err
	}
	if err := s.findMessages(ctx, began); err != nil {
		return false, err
	}
	if len(s.writers) == 0 {
		s.watermark = s.candidate
	}
	for _, t := range s.queue.topics {
		for t.isPartial && t.weight() < s.queue.limitOf(t)/2 {
			if err := s.loadTopic(ctx, t); err != nil {
				return false, err
			}
		}
	}
	s.nextScan = time.Now().Add(min(scanPauseFactor*time.Since(began),
		pollInterval+time.Since(began)))
	return true, nil
}

// pollWriters names a candidate, or notes which of its writers have ended.
func (s *scanner) pollWriters(ctx context.Context, now time.Time) error {
	if s.highest == s.watermark || now.Before(s.nextWriterPoll) {
		return nil
	}
	s.nextWriterPoll = now.Add(writerPollInterval)
	writers, err := s.table.listWriters(ctx)
	if s.candidate == s.watermark {
		s.candidate, s.writers = s.highest, writers
		return err
	}
	// PostgreSQL 14.0 gives a transaction such a name when it is prepared.
	s.writers = slices.DeleteFunc(writers, func(name string) bool {
		return !slices.Contains(s.writers, name) && !strings.HasPrefix(name, "-1/")
	})
	return err
}

// findMessages adds the messages above the watermark, or marks their topics as partial.
func (s *scanner) findMessages(ctx context.Context, now time.Time) error {
	if !now.Before(s.nextFullScan) {
		return s.startFullScan(ctx, now)
	}
	read, isComplete := 0, true
	sequence, err := s.table.readAbove(ctx, s.watermark, maxIncrementalRows, func(e entry) {
		read++
		s.highest = max(s.highest, e.id)
		if e.isDead || s.brokers.For(e.topic) == nil || !isComplete {
			return
		}
		if t := s.queue.openTopic(e.topic); t != nil {
			s.queue.add(t, e.lane, e.id)
		} else {
			isComplete = false
		}
	})
	if err != nil || isComplete && read < maxIncrementalRows && sequence == s.sequence {
		return err
	}
	return s.startFullScan(ctx, now)
}

// startFullScan marks all topics with waiting messages as partial, so they are read from their
// start.
func (s *scanner) startFullScan(ctx context.Context, now time.Time) error {
	found, err := s.table.summarize(ctx, s.brokers, maxQueuedTopics)
	if err != nil {
		return err
	}
	if found.sequence != s.sequence {
		s.sequence, s.watermark, s.candidate, s.highest, s.writers = found.sequence, 0, 0, 0, nil
	}
	s.highest = max(s.highest, found.highest)
	s.nextFullScan = now.Add(fullScanInterval)
	for _, name := range found.topics {
		t := s.queue.openTopic(name)
		if t != nil {
			t.isPartial = true
		}
		if t == nil || len(found.topics) == maxQueuedTopics {
			s.nextFullScan = now // The queue lacks a topic, and must not start it in the middle.
		}
	}
	return nil
}

// loadTopic reads a topic from its start, and further than before.
func (s *scanner) loadTopic(ctx context.Context, t *topic) error {
	read, limit := 0, min(max(firstLoad, 4*t.count), s.queue.limitOf(t))
	t.isPartial = false
	err := s.table.readTopic(ctx, t.name, limit, func(e entry) {
		read++
		s.queue.add(t, e.lane, e.id)
	})
	t.isPartial = t.isPartial || read == limit
	return err
}
