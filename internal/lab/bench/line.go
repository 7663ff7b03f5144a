package bench

import (
	"context"
	"slices"
)

// Line is one way of making transfers, opened for a number of clients.
type Line interface {
	// Transfer makes one transfer on behalf of a client, a number below that of the clients. One
	// client does one thing at a time. The transfer has happened, at all databases, when it returns
	// nil; an error for which isRetryable is true says that nothing of it has.
	Transfer(ctx context.Context, client int, t Transfer) error
	// Close lets go of what the line holds. No Transfer is under way.
	Close()
}

// Transfer moves money out of an account of the first database, and the same amount into one of
// each other.
type Transfer struct {
	Amount int64
	// Accounts has one account for each database.
	Accounts []int
	// IsContended: other transfers often want the same accounts. To avoid deadlocks, a line then
	// changes one database after the other.
	IsContended bool
}

// forDatabases does the work of a transfer at every database, and waits.
func (t Transfer) forDatabases(do func(i int) error) []error {
	if !t.IsContended {
		return runParallel(len(t.Accounts), do)
	}
	errs := make([]error, len(t.Accounts))
	for i := range errs {
		errs[i] = do(i)
	}
	return errs
}

// delta is what the transfer does to its account at one of the databases.
func (t Transfer) delta(database int) int64 {
	if database == 0 {
		return -t.Amount * int64(len(t.Accounts)-1)
	}
	return t.Amount
}

// Row is a line of the benchmark.
type Row struct {
	Name string
	// Floor names the line that this one is compared with; empty for a floor.
	Floor string
	// About says, for people, what the line does and what it gives up.
	About string
	// Paced lines are also measured in the open loop, Growing ones also over more databases, and
	// Apart ones also with hosts apart.
	Paced, Growing, Apart bool
	// Marks says that it needs markers at the first database.
	Marks bool
	// Groups says that its clients share transactions, and so need no connection each.
	Groups bool

	open func(ctx context.Context, w *environment, clients, databases int) (Line, error)
	// load replaces open in a [Session].
	load Load
}

// The floors that others are compared with. That of transfers over two databases makes the promise
// that gavel makes: what has been decided is on a disk.
const (
	floorName        = "2pc-pipelined-log"
	plainPoolName    = "plain-pgx"
	groupsByHandName = "groups-by-hand"
)

// Rows is the benchmark, line by line.
func Rows() []Row {
	return slices.Concat(baselineRows(), serverRows(), embeddedRows(), groupRows(), otherRows())
}

// DefaultLines are those that most users compare.
func DefaultLines() []string {
	return []string{floorName, "independent", "server-classic-applied", "server-queued-applied",
		"embedded-classic-applied", "embedded-queued-applied", groupsByHandName, "server-group",
		"embedded-group"}
}

// baselineRows are without gavel.
func baselineRows() []Row {
	return []Row{
		{Name: floorName, Paced: true, Growing: true, Apart: true, open: openTwoPhase(true, true),
			About: "hand-written two-phase commit without recovery. All branches run BEGIN, " +
				"UPDATE and PREPARE in parallel, in one round trip. The decision is forced to a " +
				"file (64 bytes; concurrent decisions share one fdatasync). COMMIT PREPARED then " +
				"runs in parallel"},
		{Name: "2pc-pipelined", Floor: floorName, Paced: true, open: openTwoPhase(true, false),
			About: "the same without the file: a crash in between leaves branches in doubt"},
		{Name: "2pc", Floor: floorName, Paced: true, open: openTwoPhase(false, false),
			About: "without the file, and with a round trip for each of BEGIN, UPDATE and " +
				"PREPARE"},
		{Name: "independent", Floor: floorName, Paced: true, open: openIndependent,
			About: "two independent commits. Unsafe: a crash in between loses money"},
		{Name: "one-database", Floor: floorName, Paced: true, open: openOneDatabase,
			About: "both accounts in the same database, one plain transaction"},
	}
}

// serverRows are gavel with a coordinator process.
func serverRows() []Row {
	return []Row{
		{Name: "server-classic-applied", Floor: floorName, Paced: true, Growing: true, Apart: true,
			open: openServer(appliedOptions),
			About: "gavel: the SDK on connection pools and a coordinator process over gRPC; " +
				"returns when every branch is committed"},
		{Name: "server-queued-applied", Floor: floorName, Paced: true, Growing: true, Apart: true,
			open:  withQueueing(openServer(appliedOptions)),
			About: "like server-classic-applied, with the UPDATE queued and sent with PREPARE"},
		{Name: "server-delegate-applied", Floor: floorName, Paced: true, Growing: true,
			Apart: true, Marks: true, open: withQueueing(openServer(delegateOptions)),
			About: "the same, with the first database as the delegate"},
		{Name: "server-classic-decided", Floor: floorName, Paced: true,
			open:  openServer(decidedOptions),
			About: "like server-classic-applied, but it returns when the decision is durable"},
		{Name: "server-parallel-decided", Floor: floorName, Paced: true,
			open: openServer(parallelOptions),
			About: "the same with the parallel plan: the log is written in parallel with the " +
				"prepares, and the commit waits for both"},
		{Name: "server-queued-decided", Floor: floorName, Paced: true, Apart: true,
			open:  withQueueing(openServer(parallelOptions)),
			About: "the same with the parallel plan and the UPDATE queued"},
	}
}

// embeddedRows are gavel without a coordinator process.
func embeddedRows() []Row {
	return []Row{
		{Name: "embedded-classic-applied", Floor: floorName, Paced: true,
			open: openEmbedded(appliedOptions),
			About: "gavel with the coordinator inside the application; returns when every branch " +
				"is committed"},
		{Name: "embedded-queued-applied", Floor: floorName, Paced: true, Apart: true,
			open:  withQueueing(openEmbedded(appliedOptions)),
			About: "like embedded-classic-applied, with the UPDATE queued"},
		{Name: "embedded-delegate-applied", Floor: floorName, Paced: true,
			Marks: true, open: withQueueing(openEmbedded(delegateOptions)),
			About: "the same, with the first database as the delegate"},
		{Name: "embedded-classic-decided", Floor: floorName, Paced: true,
			open:  openEmbedded(decidedOptions),
			About: "like embedded-classic-applied, but it returns when the decision is durable"},
		{Name: "embedded-parallel-decided", Floor: floorName, Paced: true,
			open:  openEmbedded(parallelOptions),
			About: "the same with the parallel plan"},
		{Name: "embedded-queued-decided", Floor: floorName, Paced: true, Apart: true,
			open:  withQueueing(openEmbedded(parallelOptions)),
			About: "the same with the parallel plan and the UPDATE queued"},
	}
}

// groupRows let concurrent transfers share a transaction.
func groupRows() []Row {
	return []Row{
		{Name: groupsByHandName, Floor: floorName, Groups: true, open: openGroupsByHand,
			About: "like " + floorName + ", but all waiting transfers share one transaction. Row " +
				"counts are not checked, and one failure fails every transfer"},
		{Name: "server-group", Floor: floorName, Groups: true, Paced: true, Apart: true,
			open:  openGroup(func(w *environment) decider { return w.server }),
			About: "gavel: members of a pgxtx.Group, and a coordinator process"},
		{Name: "embedded-group", Floor: floorName, Groups: true, Paced: true, Apart: true,
			open:  openGroup(func(w *environment) decider { return w.embedded }),
			About: "like server-group, with the coordinator inside the application"},
	}
}

// otherRows are transfers within one database, and a call that moves nothing.
func otherRows() []Row {
	return []Row{
		{Name: plainPoolName, open: openPlainPool,
			About: "both accounts in the same database, one plain transaction on a pool, without " +
				"gavel"},
		{Name: "one-resource", Floor: plainPoolName, open: openOneResource,
			About: "gavel: the same through the SDK, which then commits in one phase"},
		{Name: "empty-rpc", open: openEmptyRPC,
			About: "one health check of the coordinator process over gRPC; no transaction"},
	}
}

// Names are the names of all lines.
func Names() []string {
	var names []string
	for _, r := range Rows() {
		names = append(names, r.Name)
	}
	return names
}

// selectRows keeps the rows of these names, all if there are none, and the floors that they are
// compared with.
// Without names it is all that the databases are set up for.
func selectRows(names []string, markers bool) []Row {
	rows := Rows()
	if len(names) == 0 {
		return slices.DeleteFunc(rows, func(r Row) bool { return r.Marks && !markers })
	}
	wanted := slices.Clone(names)
	for _, r := range rows {
		if slices.Contains(names, r.Name) && r.Floor != "" {
			wanted = append(wanted, r.Floor)
		}
	}
	return slices.DeleteFunc(rows, func(r Row) bool { return !slices.Contains(wanted, r.Name) })
}
