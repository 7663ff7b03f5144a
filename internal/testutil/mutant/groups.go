package mutant

// The mutants of group transactions.
const (
	// FirstFailureTrusted reports the failure of a pass, without a probe.
	FirstFailureTrusted ID = "FIRST_FAILURE_TRUSTED"
	// FailureToldEarly reports a failure although the members before it have not committed.
	FailureToldEarly ID = "FAILURE_TOLD_EARLY"
	// ProbeKept commits what the last probe of a group has done.
	ProbeKept ID = "PROBE_KEPT"
	// MemberUnchecked leaves the constraints of a member deferred.
	MemberUnchecked ID = "MEMBER_UNCHECKED"
	// KeyComesLast tells a repetition why its statements fail now.
	KeyComesLast ID = "KEY_COMES_LAST"
)
