package txn

// Events lists finished and long-running transactions, in the order of their events.
type Events struct {
	// Transactions has the state of each transaction at its event. A long-running transaction
	// appears again when it ends.
	Transactions []Result
	// Lost is the number of events that a slow reader missed just before these events. It includes
	// events that do not match the reader's filters.
	Lost int
	// Restarted reports whether the coordinator has restarted since the reader's token was issued.
	// The events in between are then unknown.
	Restarted bool
	// Token continues after these events.
	Token string
}
