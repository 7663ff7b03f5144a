package recover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// coverage tracks whether the log's records reach back to the moment of the backup.
type coverage struct {
	hasSnapshot, hasFirstEpoch, isAdopted bool
	// oldest is the first compared transaction that is not from the snapshot.
	oldest txn.ID
	// hasOldest is set if the database has that transaction, and may have had it in the backup.
	// isOldestBeforeFork is set if a later timeline proves that.
	hasOldest, isOldestBeforeFork bool
}

func (c *coverage) addRecord(r protocol.Record, fromSnapshot bool) {
	c.hasSnapshot = c.hasSnapshot || fromSnapshot
	switch r := r.(type) {
	case protocol.OpenRecord:
		c.hasFirstEpoch = c.hasFirstEpoch || r.Epoch == 1 && !fromSnapshot
	case protocol.AdoptedRecord:
		c.isAdopted = true
	}
}

func (c *coverage) addFinding(id txn.ID, vote txn.Evidence, f participant.Finding) {
	if id == c.oldest && f.Standing == txn.StandingCommitted {
		c.isOldestBeforeFork = vote.Timeline < f.Evidence.Timeline
		c.hasOldest = c.isOldestBeforeFork || f.Evidence.Timeline <= 1
	}
}

// findGaps returns why the log may lack old transactions that the database has lost.
func (c *coverage) findGaps() []string {
	switch {
	case c.isAdopted && !c.isOldestBeforeFork:
		return []string{"the log was adopted, and has no records of its predecessor's transactions"}
	case c.hasSnapshot && !c.hasFirstEpoch && !c.hasOldest:
		return []string{"the log's oldest records may be newer than the backup"}
	}
	return []string{}
}

// findTailGaps returns why the log may lack recent transactions. A log that was restored together
// with a database agrees with that database, so only a witness elsewhere can confirm the log.
func (o options) findTailGaps(
	ctx context.Context, src logSource, log logState, opened []resource.Opened,
) (gaps []string, err error) {
	var logServer uint64
	restoredServer := log.identityOf(o.restored.name).System
	if shared, ok := src.store.(*logstore.Shared); ok {
		logServer = shared.ServerID()
	}
	seen, gaps := o.readWitnesses(ctx, log.ID, opened)
	// A running coordinator may have written to the witnesses since the first read.
	if log, err = src.read(ctx); err != nil {
		return nil, err
	}
	switch {
	case logServer != 0 && logServer == restoredServer:
		gaps = append(gaps, "the log is on the server of "+o.restored.name+", or on a copy of "+
			"that server, and may have been restored too")
	case log.Copy:
		gaps = append(gaps, "the log is a copy, or has stopped after a failover or a restore")
	}
	isWitnessed := o.acceptNoWitness
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		fence, server := seen[name].Fence, seen[name].Identity.System
		if fence.Epoch > log.Epoch || fence.LSN > log.Tail {
			gaps = append(gaps, "the witness at "+name+" has seen records that the log lacks")
		}
		isElsewhere := server == 0 || server != restoredServer && server != logServer
		isWitnessed = isWitnessed || fence.Epoch != 0 && isElsewhere
	}
	if !isWitnessed && len(gaps) == 0 {
		fix := "add --accept-no-witness if the log was certainly not restored"
		if o.file.Path == "" {
			fix = "name the witnesses with --config FILE, or " + fix
		}
		gaps = append(gaps, "no witness on another server confirms the log; "+fix)
	}
	return gaps, nil
}

// readWitnesses returns what each witness has stored for a log, and which witnesses have failed.
func (o options) readWitnesses(
	ctx context.Context, log txn.LogID, opened []resource.Opened,
) (seen map[string]participant.Witnessed, failures []string) {
	seen = map[string]participant.Witnessed{}
	// A silent witness must leave time for the comparison.
	ctx, cancel := context.WithTimeout(ctx, o.timeout/4)
	defer cancel()
	add := func(name string, w participant.Witnessed, err error) {
		if err == nil {
			seen[name] = w
		} else if !errors.Is(err, errors.ErrUnsupported) {
			failures = append(failures, fmt.Sprintf("the witness at %s has failed: %v", name, err))
		}
	}
	if o.witness != "" {
		w, err := readWitnessFile(ctx, o.witness, log)
		add(o.witness, w, err)
	}
	for _, r := range opened {
		if member, ok := r.Manager.(participant.Witness); ok {
			w, err := member.ReadWitness(ctx, log)
			add("resource "+r.Name, w, err)
		}
	}
	return seen, failures
}

// readWitnessFile asks about an empty log, so the objection contains the stored position.
func readWitnessFile(
	ctx context.Context, dir string, log txn.LogID,
) (participant.Witnessed, error) {
	group := witness.NewGroup(witness.Config{File: witness.In(dir)})
	defer group.Close()
	err := group.AskAll(ctx, txn.Fence{Log: log})
	if objection, ok := errors.AsType[*witness.ObjectionError](err); ok {
		return participant.Witnessed{Fence: objection.Seen}, nil
	}
	return participant.Witnessed{}, err
}
