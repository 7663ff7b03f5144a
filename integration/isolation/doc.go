// Package isolation tests what client.ReadTx and client.GlobalIsolation promise, on real databases,
// while other transactions write.
//
// # Levels of ReadTx
//
// Writers append to lists at three databases and lock what they read, so they are serializable
// among themselves. Readers read two of the databases. What they all saw goes to package cycles.
// TestLevels finds no anomaly that the level of the readers rules out. The same writers and readers
// must show it at the level below, or the test has proven nothing:
//
//	level            rules out, and the level below shows
//	READ COMMITTED   stale reads, which a replica gives
//	REPEATABLE READ  fractured reads, and non-repeatable ones
//	STRICT           every other anomaly: G-single, G2, and stale reads
//
// Between two snapshots of a reader, or two of its statements, some transactions commit: the reader
// waits for them once. G-single and G2 are rare even so, and TestStrictReadsRuleOutCycles provokes
// them by a fixed order.
//
// # Levels of GlobalIsolation
//
// TestEachLevelRulesOutItsAnomalies provokes each anomaly at each level, by a fixed order of
// statements and by holding commits. Each level also rules out what those above it in the table do:
//
//	level            rules out, and all weaker levels show
//	READ COMMITTED   a fractured read in the order of the statements; a lost update of data that a
//	                 lock at another database guards
//	REPEATABLE READ  every lost update; fractured and non-repeatable reads; G-single among
//	                 transactions that write at all of the databases
//	STRICT           every G-single, such as an effect without its cause; stale reads
//
// Write skew remains at these levels. TestRandomWritersShowNothingRuledOut checks random histories
// against the same table. TestGuardedIncrementsSurviveKills counts lost updates at READ COMMITTED,
// over two application processes, while coordinators and databases are killed.
//
// # Serializable
//
// TestHermitageMatchesTheGuide produces the isolation guide's table for all levels. The tests named
// TestSerializable… are fixed schedules that lose a watcher, a vote or a server at each step of a
// commit. The storms check random histories of several processes under kills, pauses and
// failovers. The long storm has a process for each language.
package isolation
