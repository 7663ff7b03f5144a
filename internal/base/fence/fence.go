// Package fence implements the check by which a participant rejects a replaced coordinator, or a
// log that was restored from a backup.
//
// Each call carries an epoch and an LSN. The epoch is incremented durably whenever the log is
// opened. The LSN is the log's durable position at the time of the call. A participant stores the
// highest epoch and LSN of each log.
//
//	epoch    call         verdict
//	lower    any          ErrFenced: another process opened the log after the caller did
//	higher   LSN lower    ErrRegression: see below
//	higher   LSN higher   store the fence durably, then accept
//	equal    Hello, LSN lower   ErrRegression
//	equal    others       accept
//
// # Why a lower LSN is a regression across epochs
//
// A coordinator reads all durable records when it opens a log. So its LSN is at least as high as
// any LSN that an earlier epoch has sent. A lower LSN means that records are missing: the log is a
// backup, a volume snapshot or a truncated file. Presumed abort on such a log would roll back
// committed work.
//
// # Why a lower LSN is accepted within an epoch
//
// A coordinator's calls are concurrent and can arrive out of order. Comparing their LSNs would
// reject valid calls.
//
// Hello is the exception. A log restored from a backup taken just before an epoch reopens with that
// same epoch, so the rule across epochs cannot detect the restore. Hello is a coordinator's first
// call to a participant, runs alone, and carries the highest LSN sent to that participant. Each
// client object sends Hello once per epoch. A valid Hello can therefore have a lower LSN only if
// two client objects in one process race. That Hello is rejected once, and the retry passes with a
// newer LSN. A restored log is rejected until its LSN passes the LSN of the lost log. After that,
// only the sequence numbers in the participant's branch names reveal the restore.
package fence

import (
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Judge checks a call's fence f against seen, the highest stored fence of the log or the zero
// Fence. It returns the fence to store. If the epoch has changed, that fence must be durable before
// the call proceeds. An error wraps participant.ErrFenced or participant.ErrRegression, and the
// call must then be rejected.
func Judge(seen, f txn.Fence, hello bool) (txn.Fence, error) {
	switch {
	case f.Epoch < seen.Epoch:
		return seen, fmt.Errorf("log %s, epoch %d after epoch %d: %w",
			f.Log, f.Epoch, seen.Epoch, participant.ErrFenced)
	case f.LSN < seen.LSN && f.Epoch > seen.Epoch:
		return seen, regressionError(seen, f, participant.ErrSetBack)
	case f.LSN < seen.LSN && hello:
		return seen, regressionError(seen, f, participant.ErrRegression)
	}
	f.LSN = max(f.LSN, seen.LSN)
	return f, nil
}

func regressionError(seen, f txn.Fence, err error) error {
	return fmt.Errorf("log %s, epoch %d at position %d after epoch %d at position %d: %w",
		f.Log, f.Epoch, f.LSN, seen.Epoch, seen.LSN, err)
}
