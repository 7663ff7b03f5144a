// Package point names the steps in the life of a transaction at which a crash is worth trying.
//
// The source of the product does not use it. Package integration/faults builds copies that do: a
// process whose environment names a socket in GAVEL_POINTS then reports every step there and waits
// for a response, so a test can kill a process, or its neighbour, exactly between two steps. No
// step is reached by waiting for a time.
//
//	afterBegin            the transaction is in memory, and its client is about to be notified
//	beforePrepareSend     the client has run its SQL, and nothing is prepared
//	beforeIntent          the intent or the delegate is not in the log, and a branch prepares
//	afterIntent           that is durable, and the decision is open
//	afterVote             a branch is prepared, or the delegate committed, and no vote is sent
//	beforeForce           every branch has voted Yes, and the decision is not in the log
//	afterForceBeforeSend  the decision is durable, and not sent
//	beforeSend            a COMMIT PREPARED is about to leave
//	afterSend             a branch is committed, and the coordinator does not know
//	beforeAckClient       the client is about to be acknowledged
//	afterAck              a branch is acknowledged
//	beforeEnd             every branch is acknowledged, and END is not in the log
//	duringCheckpoint      a snapshot is about to be written
//	duringRoll            a segment of the log is about to get its name
//	duringRecovery        the log is read and the new epoch durable, and nothing is done about it
package point
