package txn

// MaxFailures is the largest number of entries in a [FailureReport].
const MaxFailures = 64

// FailureReport describes transactions whose end the coordinator cannot see or explain. It has no
// application data, and affects only the health verdict and the metrics.
type FailureReport struct {
	Failures []Failure
	// LocalCommits counts transactions that have committed without the coordinator.
	LocalCommits uint32
}

// Failure counts the transactions that one kind of error at one resource has ended.
type Failure struct {
	Resource string
	// SQLState is empty if the error has no code, as after a failed connection.
	SQLState string
	// Count is the number of transactions. Begun is how many of them had an id. The coordinator has
	// counted the transactions with an id as rolled back by their client.
	Count, Begun uint32
}
