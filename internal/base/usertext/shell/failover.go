package shell

// AbortAfterFailover returns the words of the dry run that lists the transactions for which a
// delegate has no marker after a failover. It prints the command that rolls them back.
func AbortAfterFailover(delegate string) []string {
	return []string{"gavel", "tx", "resolve", "--delegate", delegate, "--abort", "--dry-run"}
}
