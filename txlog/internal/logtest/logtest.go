// Package logtest is the conformance suite for implementations of a transaction log. Applications
// do not need it: use package gaveltest for a coordinator in tests. The suite checks the contract
// that a coordinator relies on:
//
//  1. Order. Each Append raises the index by one. The records of one call become durable together,
//     and Persisted always reports a prefix of the appends.
//  2. Errors. After ErrTooLarge, ErrBacklog and ErrClosed the records were not written. After
//     ErrFailed they may or may not be durable, and the log reports nothing more.
//  3. Each Open durably increments the epoch. From then on, older epochs cannot append.
//  4. The LSN never decreases, even across restarts.
//  5. Open never creates a log.
//  6. A snapshot replaces exactly the records below its LSN.
//  7. Room becomes false while there is still space for running work.
//
// A test calls [Run] with a [Place]. Every case runs in a bubble of testing/synctest: no
// case waits for real time. [RunLive] is for a log on a real server.
package logtest

import (
	"iter"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Log is the log under test. Its methods behave as in [txlog.Log].
type Log interface {
	ID() txn.LogID
	Epoch() txn.Epoch
	LSN() uint64
	Room() bool
	BytesSinceSnapshot() int64
	MaxAppend() int
	Append(recs []txlog.Record, forced bool) (index uint64, err error)
	Snapshot(lsn uint64, records iter.Seq[txlog.Record]) error
	Close() error
}

// confirmOwnership calls Confirm. It returns true for a log without that method, which cannot be
// taken over.
func confirmOwnership(log Log, round uint64) bool {
	c, ok := log.(interface{ Confirm(round uint64) bool })
	return !ok || c.Confirm(round)
}

// Place is the storage of a log. Its methods are called from one goroutine.
type Place interface {
	// Open opens the log.
	Open(e txlog.Events) (Log, error)
	// Crash simulates the death of every process that has the log open. Their Logs must no longer
	// affect the storage. The suite closes them afterwards.
	Crash()
	// Break makes the next group commit of the open log fail permanently.
	Break()
	// Fill takes all free space away, or gives it back.
	Fill(full bool)
}

// Run runs the conformance suite. It calls place once for each case. The returned Place must hold a
// new log, or no log if empty is set.
func Run(t *testing.T, place func(t *testing.T, empty bool) Place) {
	for _, c := range testCases() {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &harness{t: t, place: place(t, c.empty)}
				defer l.crash()
				c.test(l)
			})
		})
	}
}

// RunLive is [Run] in real time, and without the case that calls [Place.Fill].
func RunLive(t *testing.T, place func(t *testing.T, empty bool) Place) {
	for _, c := range slices.DeleteFunc(testCases(), func(c testCase) bool { return c.fills }) {
		t.Run(c.name, func(t *testing.T) {
			l := &harness{t: t, place: place(t, c.empty), isLive: true}
			defer l.crash()
			c.test(l)
		})
	}
}

type testCase struct {
	name         string
	empty, fills bool
	test         func(*harness)
}

func testCases() []testCase {
	return []testCase{
		{name: "order", test: testOrder},
		{name: "an empty append is a barrier", test: testBarrier},
		{name: "what is too large is not taken", test: testTooLarge},
		{name: "a failure is final", test: testFailure},
		{name: "epochs rise by one", test: testEpochs},
		{name: "an older owner appends nothing", test: testOlderOwner},
		{name: "a refused opening changes nothing", test: testRejectedOpen},
		{name: "no log is made by opening", empty: true, test: testMissingLog},
		{name: "a snapshot replaces what is below it", test: testSnapshot},
		{name: "a snapshot elsewhere is refused", test: testBadSnapshot},
		{name: "a full place", fills: true, test: testFullStorage},
		{name: "ownership is confirmed", test: testConfirm},
		{name: "random lives", test: testRandomHistory},
	}
}
