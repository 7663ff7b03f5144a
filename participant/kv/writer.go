package kv

import (
	"context"
	"fmt"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/gavel-tx/gavel/internal/base/disk"
)

// maxQueue bounds the changes queued for the writer. Further callers block.
const maxQueue = 1024

// maxGroup bounds the changes of one bbolt transaction.
const maxGroup = 256

// change is one caller's part of a bbolt transaction.
type change struct {
	// apply makes the change. It must reject a request before it writes, and without returning an
	// error. An error means a storage failure and rolls back the whole group.
	apply func(view) error
	// after runs when the group has committed or failed, before the caller is notified.
	after func(durable bool)
	done  chan error
}

// writer owns the only goroutine that changes the file. It implements group commit without a timer:
// changes that arrive during one fsync form the next group.
type writer struct {
	update func(func(*bbolt.Tx) error) error
	queue  chan change
	quit   chan struct{}
	wg     sync.WaitGroup
	once   sync.Once

	// writeLock holds a token while a group is being written.
	writeLock chan struct{}

	mu     sync.Mutex
	failed error
}

// newWriter starts the goroutine. update is db.Update, whose changes are durable on success.
func newWriter(update func(func(*bbolt.Tx) error) error) *writer {
	w := &writer{
		update: update, queue: make(chan change, maxQueue), quit: make(chan struct{}),
		writeLock: make(chan struct{}, 1),
	}
	w.wg.Go(w.run)
	return w
}

// close waits for the current group. Queued changes are not applied and fail with ErrClosed.
func (w *writer) close() {
	w.once.Do(func() { close(w.quit) })
	w.wg.Wait()
}

// err returns an error if the writer is closed or has failed.
func (w *writer) err() error {
	select {
	case <-w.quit:
		return ErrClosed
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed
}

// awaitDurable waits until everything that a reader may have seen is durable. bbolt shows a commit
// to readers before it has synced the meta page.
func (w *writer) awaitDurable(ctx context.Context) error {
	select {
	case w.writeLock <- struct{}{}:
		<-w.writeLock
		return w.err()
	case <-ctx.Done():
		return fmt.Errorf("kv: it is not known whether the data is durable: %w", context.Cause(ctx))
	}
}

// submitChange queues a change and waits. If ctx is cancelled, the change may still be applied.
func (w *writer) submitChange(ctx context.Context, c change) error {
	if err := w.err(); err != nil {
		return err
	}
	c.done = make(chan error, 1)
	select {
	case w.queue <- c:
	case <-w.quit:
		return ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("kv: not begun: %w", context.Cause(ctx))
	}
	select {
	case err := <-c.done:
		return err
	case <-w.quit:
		// The current group may include this change, so wait for the writer to exit before checking
		// for a result.
		w.wg.Wait()
		select {
		case err := <-c.done:
			return err
		default:
			return ErrClosed
		}
	case <-ctx.Done():
		return fmt.Errorf("kv: it is not known whether the operation was done: %w",
			context.Cause(ctx))
	}
}

func (w *writer) run() {
	for {
		select {
		case <-w.quit:
			return
		case c := <-w.queue:
			w.writeGroup(w.collectGroup(c))
		}
	}
}

// collectGroup returns first and the changes already queued, without blocking.
func (w *writer) collectGroup(first change) []change {
	group := []change{first}
	for len(group) < maxGroup {
		select {
		case c := <-w.queue:
			group = append(group, c)
		default:
			return group
		}
	}
	return group
}

// writeGroup commits a group and notifies its callers. If a change fails, the group is rolled back
// and each change is retried alone, so a damaged record fails only the call that reads it. If the
// commit fails, the contents of the disk are unknown and the store becomes unusable. The exception
// is a full disk, which leaves the file unchanged.
func (w *writer) writeGroup(group []change) {
	applied, err := w.commitGroup(group)
	if err != nil && !applied && len(group) > 1 {
		for i := range group {
			w.writeGroup(group[i : i+1])
		}
		return
	}
	for _, c := range group {
		if c.after != nil {
			c.after(err == nil)
		}
		c.done <- err
	}
}

// commitGroup runs one bbolt transaction. If applied is true, an error came from the commit itself.
func (w *writer) commitGroup(group []change) (applied bool, err error) {
	w.writeLock <- struct{}{}
	defer func() { <-w.writeLock }()
	if err := w.err(); err != nil {
		return false, err
	}
	err = w.update(func(tx *bbolt.Tx) error {
		applied = false
		v := viewOf(tx)
		for _, c := range group {
			if err := c.apply(v); err != nil {
				return fmt.Errorf("kv: %w", err)
			}
		}
		applied = true
		return nil
	})
	switch {
	case err == nil || !applied:
	case disk.Full(err):
		err = fmt.Errorf("kv: the disk is full, and nothing was changed: %w", err)
	default:
		err = w.markFailed(err)
	}
	return applied, err
}

func (w *writer) markFailed(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failed = fmt.Errorf("%w: %w", ErrFailed, err)
	return w.failed
}
