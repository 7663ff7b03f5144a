// Package participanttest is the conformance suite for adapters of resource managers.
//
// The suite targets mistakes that existing transaction managers have made: counting a failed
// prepare as a vote, treating "does not exist" as "committed", obeying a replaced coordinator, and
// finishing another owner's branch. It creates each situation at the real resource, and checks the
// effects as well as the responses.
//
//	func TestConformance(t *testing.T) {
//		participanttest.Run(t, participanttest.Harness{
//			Open:   func(*testing.T) (participant.Resource, error) { return kv.Open(dir) },
//			Begin:  …,
//			Traits: participanttest.Traits{Proof: participanttest.ProofNone},
//		})
//	}
//
// The author of an adapter supplies a [Harness]: how to open the adapter, how an application works
// in a branch, and how to simulate operator actions and crashes. [Cases] lists the situations. The
// [Report] has the results, and is printed at the end.
//
// [Traits] declares a resource's capabilities, and the suite checks that the adapter matches them.
// An adapter without proof must return Gone. A single-process resource must reject a second
// process. An adapter without one-phase commit must not advertise it. Cases that do not apply are
// reported as "not asked".
package participanttest
