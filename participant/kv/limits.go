package kv

import (
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// MaxLogs is the maximum number of logs whose fences the store keeps. Fences are never evicted,
// because the store would then accept a replaced coordinator.
const MaxLogs = 1024

// fullState is the SQLSTATE of a No vote from a full store. It is PostgreSQL's disk_full.
const fullState = "53100"

// minCompactSize is the file size from which Describe recommends compacting a mostly empty file.
const minCompactSize = 64 << 20

// usedBytes returns the file size as of the last commit, excluding free pages and freed pages that
// readers still use.
func (v view) usedBytes() int64 {
	s := v.tx.DB().Stats()
	return v.tx.Size() - int64(s.FreePageN+s.PendingPageN)*int64(v.tx.DB().Info().PageSize)
}

// sizeDelta returns how many bytes the branch's writes would add. The result can be negative.
func (v view) sizeDelta(b *branch) int64 {
	var sum int64
	for key, w := range b.writes {
		if old := v.bucket("data").Get([]byte(key)); old != nil {
			sum -= int64(len(key) + len(old))
		}
		if !w.deleted {
			sum += int64(len(key) + versionLen + len(w.value))
		}
	}
	return sum
}

// reserveSpace reserves space for a branch's writes. It returns "" on success, or the reason for a
// No vote. Writes that do not enlarge the store always succeed, so a full store can be cleaned up.
// The check runs before the vote, because a commit cannot be rejected. It counts the space reserved
// by other branches in the same bbolt transaction.
func (s *Store) reserveSpace(v view, b *branch) string {
	grows := v.sizeDelta(b)
	if grows <= 0 {
		return ""
	}
	used := v.usedBytes() + *v.reserved
	if used+grows > s.cfg.MaxBytes {
		return fmt.Sprintf("the store is full: %s are in use, and %s more would exceed the limit "+
			"of %s; delete keys, or raise the limit",
			formatMiB(used), formatMiB(grows), formatMiB(s.cfg.MaxBytes))
	}
	*v.reserved += grows
	return ""
}

func formatMiB(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// storeFullVote returns the vote of a branch that does not fit. A retry may succeed after space has
// been freed.
func storeFullVote(why string) participant.Vote {
	return participant.Vote{Vote: txn.VoteNo, Reason: why, SQLState: fullState}
}

// sizeChecks reports the space in use, and warns if the store is nearly full or needs compaction.
func (s *Store) sizeChecks(v view) []participant.Check {
	used, file := v.usedBytes(), v.tx.Size()
	room := participant.Check{What: fmt.Sprintf("%s of %s are in use", formatMiB(used),
		formatMiB(s.cfg.MaxBytes))}
	if used/4 >= s.cfg.MaxBytes/5 {
		room.Level = participant.LevelWarn
		room.What += "; at the limit only operations that make the store smaller are accepted"
		room.Fix = "delete keys, or raise the limit: gavel participant --kv-max-size, " +
			"kv:DIR?max_size="
	}
	checks := []participant.Check{room}
	if file >= minCompactSize && used < file/2 {
		checks = append(checks, participant.Check{Level: participant.LevelWarn,
			What: fmt.Sprintf("the file has %s, of which %s are in use",
				formatMiB(file), formatMiB(used)),
			Fix: shell.Join("gavel", "kv", "compact", s.cfg.Dir) +
				"  # stop the store's process first"})
	}
	return checks
}
