// Package txn holds the types that all parts of gavel share: transaction ids, prepared names,
// votes, states and outcomes.
//
// # Names
//
// A log (the coordinator's durable memory) has a random 60-bit [LogID], chosen when it is created.
// Each transaction of that log has a 62-bit sequence number, [Seq]. Together they are the
// transaction's [ID], a UUIDv8:
//
//	 48 bits           4   12 bits        2   62 bits
//	┌─────────────────┬───┬──────────────┬───┬──────────────────────────────────┐
//	│ log id, high 48 │ 8 │ log id, low  │10 │ sequence                         │
//	└─────────────────┴───┴──────────────┴───┴──────────────────────────────────┘
//
// The ids of one log therefore sort by age, and the log needs only one bit for the outcome of a
// finished transaction. A branch is the work of a transaction in one database. The database stores
// a prepared branch under its prepared name ([Name]).
//
// # Unknown is a value
//
// No type of this package reports an unknown result as yes or no. [VoteUnknown], [StandingUnknown]
// and [OutcomeUnknown] are separate values.
//
// Presumed abort and its record-keeping follow Mohan, Lindsay and Obermarck, "Transaction
// Management in the R* Distributed Database Management System" (TODS 1986), section 3; bounded
// presumption by dense ids follows Lampson and Lomet, "A New Presumed Commit Optimization for Two
// Phase Commit" (VLDB 1993).
package txn
