package workload

import "github.com/gavel-tx/gavel/internal/testutil/rig"

// Resource is one of the four resources of the ring. Each has accounts and a ledger.
type Resource int

// The resources, in the order in which a transfer uses them.
const (
	PostgreSQL Resource = iota
	MariaDB
	KV
	Service
	Resources
)

// String returns the resource's name at the coordinator.
func (r Resource) String() string { return [...]string{"postgres", "mariadb", "kv", "service"}[r] }

// Access is what a transfer does at one resource.
type Access int

// The kinds of access.
const (
	Skips Access = iota
	Reads
	Writes
)

// Pattern is a kind of transfer in the ring.
type Pattern int

// The patterns. A single writer moves money between two of its accounts. Overdraft is FourWriters
// with an amount that the payer must reject.
const (
	FourWriters Pattern = iota
	OneWriter
	OneWriterThreeReaders
	TwoWriters
	Overdraft
	ThreeWritersOneReader
	Patterns
)

// RoundSize is the distance between the first numbers of two rounds.
const RoundSize = 1_000_000

// Spec describes a transfer in the ring. The client and the audit both derive it from the number.
type Spec struct {
	Pattern Pattern
	Payer   Resource
	Access  [Resources]Access
	// Amounts has the total change of the balances at each resource.
	Amounts [Resources]int64
}

// SpecOf gives five of ten transfers FourWriters, and one each of the other patterns. The payer
// changes after ten transfers, and with the round.
func SpecOf(n int64) Spec {
	turn := Resource(n/10 + n/RoundSize)
	s := Spec{Pattern: Pattern(max(0, n%10-4)), Payer: turn % Resources,
		Access: [...]Access{Writes, Writes, Writes, Writes}}
	amount := 1 + n%7
	switch s.Pattern {
	case OneWriter:
		clear(s.Access[:])
	case OneWriterThreeReaders:
		s.Access = [...]Access{Reads, Reads, Reads, Reads}
	case TwoWriters:
		clear(s.Access[:])
		s.Access[(s.Payer+1+turn/Resources%3)%Resources] = Writes
	case Overdraft:
		amount *= 1000 * rig.Balance
	case ThreeWritersOneReader:
		s.Access[(s.Payer+1)%Resources] = Reads
	}
	s.Access[s.Payer] = Writes
	for r, access := range s.Access {
		if access == Writes {
			s.Amounts[r] += amount
			s.Amounts[s.Payer] -= amount
		}
	}
	return s
}

// IsPlain reports whether PostgreSQL commits the transfer without the coordinator.
func (s Spec) IsPlain() bool { return s.Access == [Resources]Access{PostgreSQL: Writes} }

// Change is a change of one balance.
type Change struct {
	Account int
	Amount  int64
}

// ListChanges returns changes that add up to amount. They are ordered by account, which prevents
// deadlocks.
func ListChanges(account int, amount int64) []Change {
	if amount != 0 {
		return []Change{{account, amount}}
	}
	other := (account + 1) % rig.Accounts
	return []Change{{min(account, other), -1}, {max(account, other), 1}}
}
