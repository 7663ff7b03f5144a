package mutant

// The mutants of what operators see and do.
const (
	// InitChangesOtherServer sets up a database that is not the one of the settings file.
	InitChangesOtherServer ID = "INIT_CHANGES_OTHER_SERVER"
	// StandbySaysWell gives the verdict of an owner for a process that knows no transactions.
	StandbySaysWell ID = "STANDBY_SAYS_WELL"
	// MessagesUnjudged leaves waiting and dead messages out of the verdict.
	MessagesUnjudged ID = "MESSAGES_UNJUDGED"
	// DeadChangeUnaudited drops a dead message without an audit entry.
	DeadChangeUnaudited ID = "DEAD_CHANGE_UNAUDITED"
	// PartUnconfirmed acts on the transaction that a part of an id happens to match.
	PartUnconfirmed ID = "PART_UNCONFIRMED"
)
