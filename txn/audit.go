package txn

import "context"

// Operator identifies the user who changes a resource or another client's transaction.
type Operator struct {
	// Principal is the operator's authenticated name, or the caller's network address. The server
	// sets it.
	Principal string
	// Name is the name that the operator supplied, such as ann@db1. It is not verified.
	Name string
	// Reason is the reason that the operator supplied.
	Reason string
}

type operatorKey struct{}

// WithOperator returns a context that attributes calls to an operator. A Rollback with this context
// counts as the operator's action instead of the client's, and gets an audit entry. Other operator
// actions always get an audit entry, and take the operator's name from the context.
func WithOperator(ctx context.Context, o Operator) context.Context {
	return context.WithValue(ctx, operatorKey{}, o)
}

// OperatorOf returns the operator of ctx, and reports whether ctx has an operator.
func OperatorOf(ctx context.Context) (o Operator, ok bool) {
	o, ok = ctx.Value(operatorKey{}).(Operator)
	return o, ok
}

// AuditAction is the kind of an operator's action.
type AuditAction uint8

// The audit actions. Their numbers are stored in logs.
const (
	// AuditForget closed a heuristic transaction.
	AuditForget AuditAction = iota + 1
	// AuditResolve forced the outcome of branches.
	AuditResolve
	// AuditRetry retried pending branches immediately.
	AuditRetry
	// AuditRollback rolled back a transaction of another client.
	AuditRollback
	// AuditSetMode drained, paused or resumed a resource.
	AuditSetMode
	// AuditAddResource added a resource.
	AuditAddResource
	// AuditRemoveResource removed a resource.
	AuditRemoveResource
	// AuditAcceptIdentity accepted another database, or an older history, as a resource. An entry
	// without a resource records gavel log accept, which changes the log's server or its lossless
	// declaration.
	AuditAcceptIdentity
	// AuditAcceptForeign accepted a resource although another log had prepared branches there.
	AuditAcceptForeign
	// AuditRecover finished branches with gavel recover.
	AuditRecover
	// AuditAdopt gave a copy of a log its own identity, or replaced a lost log.
	AuditAdopt
	// AuditAcknowledgeLoss closed the alarms about commits that a failover has lost.
	AuditAcknowledgeLoss
	// AuditRetryMessage retried dead messages of an outbox.
	AuditRetryMessage
	// AuditDropMessage removed a dead message from an outbox without sending it.
	AuditDropMessage
)

// AuditActions returns all actions.
func AuditActions() []AuditAction {
	all := make([]AuditAction, AuditDropMessage)
	for i := range all {
		all[i] = AuditAction(i + 1)
	}
	return all
}

// String returns the action's name in the API.
func (a AuditAction) String() string {
	return word(int(a), "UNSPECIFIED", "FORGET", "RESOLVE", "RETRY", "ROLLBACK", "SET_MODE",
		"ADD_RESOURCE", "REMOVE_RESOURCE", "ACCEPT_IDENTITY", "ACCEPT_FOREIGN", "RECOVER", "ADOPT",
		"ACKNOWLEDGE_LOSS", "RETRY_MESSAGE", "DROP_MESSAGE")
}

// AuditEntry is the log's record of an operator's action. Its texts are printable.
type AuditEntry struct {
	// Number is the entry's sequence number in the log, from 1.
	Number uint64
	// Wall is the wall clock in Unix nanoseconds.
	Wall   int64
	Action AuditAction
	By     Operator
	// ID and Resource name the affected transaction and resource. Either may be zero.
	ID       ID
	Resource string
	// Before and After describe the state before and after the action.
	Before, After string
}

// Limits of a page of audit entries.
const (
	// MaxAuditEntries is the number of entries that a coordinator keeps, and the maximum page size.
	MaxAuditEntries = 1000
	// DefaultAuditLimit is the size of a page if a request sets none.
	DefaultAuditLimit = 100
)

// AuditRequest selects audit entries, newest first.
type AuditRequest struct {
	// Below, if not zero, continues after the entry with this number.
	Below uint64
	// Limit is the page size, at most [MaxAuditEntries]. Defaults to [DefaultAuditLimit].
	Limit int
	// Operator selects entries by the operator's authenticated or supplied name. Defaults to all
	// operators.
	Operator string
	// Action, ID and Resource select entries with these values. A zero value matches every entry.
	Action   AuditAction
	ID       ID
	Resource string
}

// Selects reports whether the entry matches the request.
func (r AuditRequest) Selects(e AuditEntry) bool {
	return (r.Below == 0 || e.Number < r.Below) &&
		(r.Operator == "" || r.Operator == e.By.Principal || r.Operator == e.By.Name) &&
		(r.Action == 0 || r.Action == e.Action) && (r.ID.IsZero() || r.ID == e.ID) &&
		(r.Resource == "" || r.Resource == e.Resource)
}
