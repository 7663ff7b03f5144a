package explore

import (
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// Scenario is a small world: who takes part, and how much may go wrong.
type Scenario struct {
	// Name names it in reports, a few words.
	Name string
	// Resources take part, at most 8.
	Resources []Resource
	// Transactions are what the clients do, each once.
	Transactions []Transaction
	// Reads are consistent reads, and Lockers those that want the named lock.
	Reads   []Read
	Lockers []Locker
	// Machine configures the coordinator. Here its Block defaults to 8 sequences, its
	// DefaultTimeout to 8 s.
	Machine protocol.Config
	// Bounds says how often what may happen.
	Bounds Bounds
	// Jump is a step of the clock beside those to the machine's next timer and over a grace time,
	// in nanoseconds. Defaults to none.
	Jump protocol.Instant
	// Retained says that outcomes may be forgotten here. Otherwise the clock stays so far below the
	// retention that a Run may leave it out of what tells states apart.
	Retained bool
	// ListAlways lets resources be listed that have nothing to show.
	ListAlways bool
	// Registers lets resources introduce themselves again after a restart, in separate steps.
	// It is always so where one commits in one phase, or keeps markers, because the log does not
	// say that it can.
	Registers bool
	// Overruled says that the rollbacks are those of an operator, and not of the client.
	Overruled bool
	// Abandoned replaces the rollbacks: the coordinator takes the client for dead, while the client
	// continues.
	Abandoned bool
	// Stranded replaces the rollbacks: the coordinator takes this resource for unavailable.
	Stranded string
	// Repeated says that each order of an operator arrives twice.
	Repeated bool
	// Flaw is a deliberate mistake around the machine. Defaults to none.
	Flaw Flaw
	// Only, if set, is the one checker that counts. Defaults to all.
	Only Checker
	// MaxStates bounds the states. Defaults to 2,000,000.
	MaxStates int
	// Large leaves the world to the depth Deep.
	Large bool
	// MustSee are the Sights that the world is made for. Its test fails without them.
	MustSee []string
}

// Resource is a resource manager of a scenario.
type Resource struct {
	Name string
	// Evidence says that it can prove how a branch ended that is no longer prepared.
	Evidence bool
	// OnePhase says that it can commit a branch that is not prepared.
	OnePhase bool
	// Marks says that it can keep markers.
	Marks bool
	// Decoys puts branches into it that are not the coordinator's to touch.
	Decoys bool
	// Remembers says that it can tell an operator how its branches ended, without the evidence of
	// their votes.
	Remembers bool
	// Quiet says that nothing befalls it: no failover, no person, no lost session or call, no
	// listing.
	Quiet bool
	// Shows says that clients can see there who has the right to finish branches.
	Shows bool
}

// Transaction is what one client wants.
type Transaction struct {
	// Resources names the resources of its branches.
	Resources []string
	// Readers are those of Resources where it writes nothing.
	Readers []string
	// ByClient are those of Resources where the client prepares the branch itself, and sends its
	// vote. The others are the coordinator's to ask.
	ByClient []string
	// Attached is the one of ByClient where the client also finishes the branch, or empty.
	Attached string
	// Calls are the resources of each call of another process that takes the transaction along, and
	// works in a separate part. The client waits for their votes.
	Calls [][]string
	// Complete says that its votes are those of every branch that is to commit.
	Complete bool
	// Announces says that the client tells, beside its PREPAREs, that it sends them.
	Announces bool
	// Delegate is the one of Resources to which the decision is to be left, or empty. Its branch
	// must be among ByClient.
	Delegate string
	// AsksForGrant says that the client names its Delegate at the commit, and not at Begin.
	AsksForGrant bool
	// Terse says that it tells the coordinator of the delegate's vote alone.
	Terse bool
	Ack   txn.AckLevel
	// Key is an idempotency key, or empty.
	Key string
	// Observer, if it has a Target, makes it read committed over databases.
	Observer Observer
}

// Bounds says how often each thing may happen in one history. Zero means never.
type Bounds struct {
	// Crashes of the coordinator, each with any part of the appends in flight durable. A failed or
	// unanswered append is such a crash: the process stops and reads its log again.
	Crashes int
	// Depositions start a new epoch while the old one goes on for up to Lingers steps. Of what it
	// appends nothing becomes durable any longer.
	Depositions, Lingers int
	// Rights are those to finish branches that a coordinator gets back, deposed or not.
	Rights int
	// Losses are calls whose caller gives up. The call may still arrive, at any later time.
	// A lookup of markers that fails is one too.
	Losses int
	// Noes are branches that a resource refuses to prepare.
	Noes int
	// Strays are branches that a client prepares at another server than the registered one.
	Strays int
	// SessionLosses are sessions that end before their branch is prepared.
	SessionLosses int
	// Sweeps are listings of a resource, Ticks steps of the clock.
	Sweeps, Ticks int
	// Failovers promote a standby that lacks up to LostOps of the last operations.
	Failovers, LostOps int
	// Interventions are prepared branches that an operator commits or rolls back.
	Interventions int
	// Repeats are Commits and announcements after a client's first, Rollbacks and Asks what they
	// are called.
	Repeats, Rollbacks, Asks int
	// Retries are calls of other processes that a retry policy makes again, at any time. The answer
	// to the first may be there, or under way, or lost, which is one of the Losses.
	Retries int
	// Enlists are late Enlist requests, Cancels callers that go away.
	Enlists, Cancels int
	// Outages are times in which the coordinator believes that a resource does not answer. That
	// is a hint, which may come late or be wrong: nothing else happens to the resource.
	Outages int
	// Moves are snapshots that give retained keys to a table. A caller then asks the tables before
	// it begins.
	Moves int
	// Forgets are words of an operator that a transaction was dealt with, true or not. Resolves are
	// orders how its branches end, right or not.
	Forgets, Resolves int
	// LostLogs are logs that are lost for good. An operator has the databases prove what they can,
	// and a new coordinator carry it out.
	LostLogs int
}

func (s *Scenario) validate() error {
	if len(s.Resources) == 0 || len(s.Resources) > 8 || len(s.Transactions)+len(s.Lockers) == 0 {
		return fmt.Errorf("explore: scenario %q needs 1 to 8 resources, and a transaction or a "+
			"locker", s.Name)
	}
	var names []string
	for _, t := range s.Transactions {
		names = slices.Concat(names, t.Resources, slices.Concat(t.Calls...))
		if target := t.Observer.Target; target != "" {
			names = append(names, target)
		}
	}
	for _, r := range s.Reads {
		names = append(names, r.Resources...)
	}
	for _, name := range names {
		if s.resource(name) < 0 {
			return fmt.Errorf("explore: scenario %q has no resource %q", s.Name, name)
		}
	}
	for _, l := range s.Lockers {
		if l.Transaction < 0 || l.Transaction > len(s.Transactions) {
			return fmt.Errorf("explore: scenario %q has no transaction %d", s.Name, l.Transaction)
		}
	}
	needsProofs := len(s.Reads)+len(s.Lockers) > 0 || s.hasObservers()
	if s.Bounds.Depositions > 0 && needsProofs && !s.Machine.Shared {
		return fmt.Errorf("explore: scenario %q deposes the owner of a log that is not shared",
			s.Name)
	}
	return nil
}

// resourceKind is that of all resources. The machine compares only snapshots of PostgreSQL.
func (s *Scenario) resourceKind() string {
	if len(s.Reads) > 0 {
		return "postgres"
	}
	return "explore"
}

// calm reports whether nothing can happen here that needs an operator.
func (s *Scenario) calm() bool {
	b := s.Bounds
	for _, r := range s.Resources {
		if !r.Evidence || r.Decoys {
			return false
		}
	}
	return b.Failovers+b.Interventions+b.Strays+b.Depositions+b.Resolves == 0
}

// resource is the place of a name among the resources, or -1.
func (s *Scenario) resource(name string) int {
	for i, r := range s.Resources {
		if r.Name == name {
			return i
		}
	}
	return -1
}

// registers reports whether resources come back after a restart in separate steps.
func (s *Scenario) registers() bool {
	for _, r := range s.Resources {
		if r.OnePhase || r.Marks {
			return true
		}
	}
	return s.Registers
}

// machine is the coordinator's configuration with this package's defaults.
func (s *Scenario) machine() protocol.Config {
	c := s.Machine
	if c.Block == 0 {
		c.Block = 8
	}
	if c.DefaultTimeout == 0 {
		c.DefaultTimeout = 8 * second
	}
	return c.WithDefaults()
}

func (s *Scenario) maxStates() int {
	if s.MaxStates == 0 {
		return 2_000_000
	}
	return s.MaxStates
}
