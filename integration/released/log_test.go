//go:build integration || soak

package released

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const (
	logDir = "/log"
	// ours is the log, and adopted another one, whose decisions it has taken over.
	ours, adopted = txn.LogID(0x1bcc9ae), txn.LogID(0xadb)
	// fillers are transactions that fill the first segment.
	fillers = 24
)

// The transactions of the log, by their sequences.
const (
	endedBefore  = txn.Seq(10)
	openBefore   = txn.Seq(11)
	intent       = txn.Seq(20)
	intentDone   = txn.Seq(21)
	delegate     = txn.Seq(22)
	delegateDone = txn.Seq(23)
	onePhase     = txn.Seq(24)
	onePhaseDone = txn.Seq(25)
	heuristic    = txn.Seq(26)
	undecided    = txn.Seq(27)
	firstFiller  = txn.Seq(100)
	inHole       = txn.Seq(1500)
	half         = txn.Seq(2001)
	torn         = txn.Seq(2002)
)

func id(seq txn.Seq) txn.ID { return txn.NewID(ours, seq) }

func keyOf(key, body string) protocol.Key {
	k, b := sha256.Sum256([]byte(key)), sha256.Sum256([]byte(body))
	return protocol.Key{Hash: [16]byte(k[:]), Body: [16]byte(b[:])}
}

// at is the evidence of branch no of a transaction: it is at the bank of that number.
func at(seq txn.Seq, no txn.BranchNo) txn.Evidence {
	return txn.Evidence{Identity: txn.Identity{System: uint64(no), Database: 7},
		Position: txn.Position{Timeline: 1, LSN: 100 + uint64(seq)}, XID: uint64(seq) * 10}
}

// both are the branches of a transaction at the two banks.
func both(seq txn.Seq) []protocol.CommitBranch {
	return []protocol.CommitBranch{{Branch: 1, RM: 1, Evidence: at(seq, 1)},
		{Branch: 2, RM: 2, Evidence: at(seq, 2)}}
}

func commit(seq txn.Seq, plan txn.Plan, key protocol.Key) protocol.Record {
	return protocol.CommitRecord{ID: id(seq), Plan: plan, Label: "transfer", Key: key,
		Branches: both(seq)}
}

// beforeSnapshot are the groups of records that the snapshot replaces.
func beforeSnapshot() [][]protocol.Record {
	resource := func(rm protocol.RM, name string) protocol.Record {
		return protocol.ResourceRecord{RM: rm, Name: name, Kind: "bank",
			Identity: txn.Identity{System: uint64(rm), Database: 7},
			Position: txn.Position{Timeline: 1, LSN: 100}}
	}
	return [][]protocol.Record{
		{protocol.OpenRecord{Epoch: 1, Host: "host", PID: 4711, Version: "released", Wall: 1},
			protocol.RangeRecord{Low: 1, High: 1000}, protocol.MarkRecord{Uptime: 0, Next: 1},
			protocol.AdoptedRecord{Log: adopted, Epoch: 3, LSN: 4096}},
		{resource(1, "bank_a"), resource(2, "bank_b")},
		{commit(endedBefore, txn.PlanClassic, keyOf("order 10", "apples"))},
		{protocol.EndRecord{IDs: []txn.ID{id(endedBefore)}},
			commit(openBefore, txn.PlanClassic, protocol.Key{}),
			protocol.CommitRecord{ID: txn.NewID(adopted, 5), Plan: txn.PlanClassic,
				Branches: both(5)}},
	}
}

// afterSnapshot are the groups of records that follow it.
func afterSnapshot() [][]protocol.Record {
	none := protocol.Key{}
	groups := [][]protocol.Record{
		{protocol.IntentRecord{ID: id(intent), Label: "transfer", Branches: both(intent)},
			protocol.IntentRecord{ID: id(intentDone), Branches: both(intentDone)}},
		{commit(intentDone, txn.PlanParallel, none)},
		{protocol.DelegateRecord{ID: id(delegate), Label: "transfer", Branches: both(delegate)},
			protocol.DelegateRecord{ID: id(delegateDone), Branches: both(delegateDone)}},
		{protocol.AbortRecord{ID: id(delegateDone)}},
		{protocol.OnePhaseRecord{ID: id(onePhase), Label: "transfer", Branch: both(onePhase)[0]},
			protocol.OnePhaseRecord{ID: id(onePhaseDone), Branch: both(onePhaseDone)[0]}},
		{protocol.CommitRecord{ID: id(onePhaseDone), Plan: txn.PlanOnePhase,
			Branches: both(onePhaseDone)[:1]}, commit(heuristic, txn.PlanClassic, none)},
		{protocol.HeuristicRecord{ID: id(heuristic), Branch: 2, RM: 2, Wrote: 3,
			What: txn.BranchHeuristicRollback, Reason: "by hand"}},
	}
	for seq := firstFiller; seq < firstFiller+fillers; seq++ {
		groups = append(groups, []protocol.Record{commit(seq, txn.PlanClassic, none),
			protocol.EndRecord{IDs: []txn.ID{id(seq)}}})
	}
	last := commit(torn, txn.PlanClassic, none).(protocol.CommitRecord)
	for len(last.Branches) < txn.MaxBranches {
		last.Branches = append(last.Branches, last.Branches[len(last.Branches)%2])
	}
	return append(groups, []protocol.Record{protocol.HoleRecord{From: 1000, To: 2000},
		protocol.RangeRecord{Low: 1, High: 3000}, protocol.MarkRecord{Uptime: 60, Next: 2000}},
		[]protocol.Record{commit(half, txn.PlanClassic, none)}, []protocol.Record{last})
}

// makeLog writes a log as a killed coordinator leaves it, in the middle of a write.
func makeLog(t *testing.T) string {
	disk := writeLog(t, beforeSnapshot(), afterSnapshot())
	cut(t, disk)
	return hexText(read(t, disk))
}

// writeLog writes groups of records to a new log, with a snapshot between the two lists.
func writeLog(t *testing.T, before, after [][]protocol.Record) *vfs.Mem {
	t.Helper()
	disk, now := vfs.NewMem(), func() time.Time { return time.Unix(1, 0) }
	must(t, txlog.Init(disk, logDir, ours, txlog.InitOptions{SegmentSize: txlog.MinSegmentSize,
		Now: now}))
	log, err := txlog.Open(txlog.Options{FS: disk, Dir: logDir, SegmentSize: txlog.MinSegmentSize,
		Now: now, Driven: true})
	must(t, err)
	writeRecords(t, log, before, after, func() {
		_, err := log.Step(false)
		must(t, err)
		must(t, log.Tend())
	})
	return disk
}

// writeRecords appends groups of records, with a snapshot between the two lists. Flush makes one
// group durable.
func writeRecords(
	t *testing.T, log coordinator.Log, before, after [][]protocol.Record, flush func(),
) {
	t.Helper()
	state := protocol.NewState(ours)
	write := func(groups [][]protocol.Record) {
		for _, group := range groups {
			var all []txlog.Record
			for _, r := range group {
				all = append(all, record.Encode(nil, r))
				must(t, state.Apply(r))
			}
			_, err := log.Append(all, true)
			must(t, err)
			flush()
		}
	}
	write(before)
	must(t, log.Snapshot(log.LSN(), func(yield func(txlog.Record) bool) {
		for r := range state.Records() {
			if !yield(record.Encode(nil, r)) {
				return
			}
		}
	}))
	write(after)
}

// cut takes a sector out of the last frame.
func cut(t *testing.T, disk *vfs.Mem) {
	t.Helper()
	var last txlog.FrameInfo
	_, err := txlog.Source{FS: disk, Dir: logDir, Still: true}.Dump(txlog.Visitor{
		Frame: func(f txlog.FrameInfo) error { last = f; return nil }})
	must(t, err)
	disk.ZeroSector(filepath.Join(logDir, last.Segment), last.Offset/vfs.SectorSize+1)
}

// read is all files of the log, but for its lock.
func read(t *testing.T, disk vfs.FS) map[string][]byte {
	t.Helper()
	names, err := disk.List(logDir)
	must(t, err)
	all := map[string][]byte{}
	for _, name := range names {
		f, err := disk.Open(filepath.Join(logDir, name), vfs.ReadOnly)
		must(t, err)
		info, err := f.Stat()
		must(t, err)
		all[name] = make([]byte, info.Size)
		if n, err := f.ReadAt(all[name], 0); int64(n) != info.Size {
			t.Fatal(err)
		}
		must(t, f.Close())
	}
	delete(all, "LOCK")
	return all
}

// place puts the files on a disk, as the original that they are of: a log knows the inode and the
// birth time of its meta file.
func place(t *testing.T, files map[string][]byte) *vfs.Mem {
	t.Helper()
	disk := vfs.NewMem()
	err := disk.Mkdir(logDir)
	for name, data := range files {
		if err != nil {
			break
		}
		var f vfs.File
		if f, err = disk.Open(filepath.Join(logDir, name), vfs.Create); err != nil {
			break
		}
		own, _ := f.Stat()
		if name == "meta" {
			le, sum := binary.LittleEndian, len(data)-4
			le.PutUint64(data[32:], own.Inode)
			le.PutUint64(data[40:], uint64(own.Birth.Unix()))
			le.PutUint32(data[48:], uint32(own.Birth.Nanosecond()))
			le.PutUint32(data[sum:], crc32.Checksum(data[:sum], crc32.MakeTable(crc32.Castagnoli)))
		}
		_, err = f.WriteAt(data, 0)
		err = errors.Join(err, f.Close())
	}
	must(t, err)
	return disk
}

// tellLog verifies the log, and has a coordinator finish what it left.
func tellLog(t *testing.T, text string) string {
	disk := place(t, fromHex(t, text))
	source := txlog.Source{FS: disk, Dir: logDir, Still: true}
	report, err := source.Verify(nil)
	must(t, err)
	for _, f := range report.Faults {
		t.Errorf("a fault: %v", f)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "log %s = epoch %d, snapshot at %d, end at %d, torn %t\n", report.ID,
		report.Epoch, report.Snapshot, report.Tail, report.Torn)
	_, err = source.Dump(txlog.Visitor{Entry: func(e txlog.Entry) error {
		_, err := record.Decode(e.Record)
		fmt.Fprintf(&b, "record %s = read, error %v\n", record.Name(e.Type), err)
		return nil
	}})
	must(t, err)
	synctest.Test(t, func(t *testing.T) { recoverLog(t, onDisk(disk), &b) })
	return sorted(b.String())
}

// onDisk is the configuration of a coordinator whose log is in files.
func onDisk(disk *vfs.Mem) coordinator.Config {
	return coordinator.Config{FS: disk, Dir: logDir, SegmentSize: txlog.MinSegmentSize}
}

// newBanks returns the two resources of the logs, without branches.
func newBanks() (banks [2]*bank) {
	for i := range banks {
		banks[i] = &bank{name: [2]string{"bank_a", "bank_b"}[i],
			identity: txn.Identity{System: uint64(i) + 1, Database: 7},
			standing: map[txn.Name]txn.Standing{}, votes: map[txn.ID][]txn.BranchVote{}}
	}
	return banks
}

// openCoordinator starts a coordinator in this process.
func openCoordinator(
	t *testing.T, cfg coordinator.Config, banks [2]*bank,
) (*coordinator.Coordinator, error) {
	cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	for _, b := range banks {
		cfg.Resources = append(cfg.Resources,
			coordinator.Resource{Name: b.name, Manager: b, AcceptIdentity: b.isAccepted})
	}
	return coordinator.Open(t.Context(), cfg)
}

// recoverLog starts a coordinator on the log, with two banks that stand as its end has left them.
func recoverLog(t *testing.T, cfg coordinator.Config, b *strings.Builder) {
	banks := newBanks()
	for i := range banks {
		other := txn.NameOf(txn.NewID(adopted, 5), txn.BranchNo(i)+1)
		banks[i].standing[other] = txn.StandingPrepared
		for _, seq := range []txn.Seq{endedBefore, openBefore, intent, delegate, delegateDone,
			undecided, inHole, half, torn} {
			banks[i].standing[txn.NameOf(id(seq), txn.BranchNo(i)+1)] = txn.StandingPrepared
		}
	}
	// These have ended at one of the banks, or at both, which know how.
	for _, name := range []txn.Name{txn.NameOf(id(delegate), 1), txn.NameOf(id(onePhase), 1),
		txn.NameOf(id(onePhaseDone), 1), txn.NameOf(id(intentDone), 1),
		txn.NameOf(id(intentDone), 2), txn.NameOf(id(heuristic), 1), txn.NameOf(id(half), 2)} {
		banks[name.Branch-1].standing[name] = txn.StandingCommitted
	}
	banks[0].votes[id(delegate)] = []txn.BranchVote{{Branch: 2, Vote: txn.VoteYes,
		Evidence: at(delegate, 2)}}

	c, err := openCoordinator(t, cfg, banks)
	fmt.Fprintf(b, "a coordinator = starts on the log, error %v\n", err)
	if err != nil {
		return
	}
	defer c.Close()
	if err := c.Settle(t.Context()); err != nil {
		t.Error(err)
	}
	for _, seq := range []txn.Seq{endedBefore, openBefore, intent, intentDone, delegate,
		delegateDone, onePhase, onePhaseDone, heuristic, undecided, firstFiller, inHole, half,
		torn} {
		r, err := c.Outcome(t.Context(), id(seq))
		fmt.Fprintf(b, "transaction %d = %s %s%s\n", seq, r.Outcome, r.State, txn.ReasonOf(err))
	}
	again, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"bank_a", "bank_b"},
		Key: "order 10", Body: []byte("apples")})
	if err != nil || again.Existing == nil {
		t.Fatalf("the key of an old transaction begins %+v, %v", again, err)
	}
	fmt.Fprintf(b, "key = %d %s\n", again.ID.Seq(), again.Existing.Outcome)
	for _, x := range banks {
		b.WriteString(strings.Join(x.told(), ""))
	}
}

// TestStoredLog: a log of a release is read whole, and finished as that release finishes it.
func TestStoredLog(t *testing.T) {
	stored{file: "log.txt", make: makeLog, tell: tellLog}.check(t)
}
