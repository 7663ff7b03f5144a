package xabranch

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// State describes whether another session can finish a branch.
type State uint8

const (
	// StateAbsent means that the server shows no prepared branch.
	StateAbsent State = iota
	// StateFree means that the branch is prepared and has left its session; see [Settle].
	StateFree
	// StateAttached means that the branch is prepared and its session is still connected. XA COMMIT
	// would return "unknown XID".
	StateAttached
	// StateEnding means that the branch is prepared and its session is terminating. XA COMMIT would
	// hide the branch until the server restarts.
	StateEnding
	// StateHidden means that the branch is not listed but has a row. If the row is uncommitted, the
	// branch is still running, or is hidden until the server restarts.
	StateHidden
)

// String returns the name of the state.
func (s State) String() string {
	return [...]string{"absent", "free", "attached", "ending", "hidden"}[s]
}

// Settle is the minimum delay before finishing a branch that [Sight] reported as free. Add the
// duration of the Sight call, because a slow server is also slow to terminate sessions. MariaDB
// removes a session from the process list shortly before it detaches the branch, and the detach is
// not observable. CPU overload widens the gap. In measurements, 2 of 48,000 branches became hidden
// without a delay, and 1 of 96,000 with a delay of 10 ms. With both delays and a much higher load,
// none of 48,000 did. A hidden branch is recoverable; see [FinishHidden].
//
// A branch needs no delay if its [Row] has Connection 0. XA PREPARE detaches that branch, and a
// session cannot lose its user lock before the statement has ended, even if it is killed.
const Settle = 10 * time.Millisecond

// Seen is the result of [Sight] for one branch.
type Seen struct {
	State State
	// Row is the branch's row in gavel.branch. It is zero if HasRow is false.
	Row    Row
	HasRow bool
	// Session is the ID of the connection to which the branch is attached.
	Session uint64
}

// Sight returns the state of branches. It runs these queries in order:
//
//	XA RECOVER            the prepared branches
//	rows and user locks   the branches that are still attached
//	process list          the sessions that are terminating or idle
//
// A session holds its user lock until it starts to terminate. From then on the process list shows
// it as Killed, or as Busy while another query inspects it. So a session has terminated if its lock
// was free and the process list afterwards shows neither state. The order matters: in the reverse
// order, both queries would miss a session that starts to terminate between them.
//
// If XA PREPARE detaches a branch, the user lock only shows that this statement may still run. A
// paused client keeps the lock, so the branch is also free once the lock's session is idle.
func Sight(ctx context.Context, conn *sql.Conn, names []txn.Name) (map[txn.Name]Seen, error) {
	prepared, err := Recover(ctx, conn)
	if err != nil {
		return nil, err
	}
	rows, err := Rows(ctx, conn, names, true)
	if err != nil {
		return nil, err
	}
	commands, err := readCommands(ctx, conn, prepared, rows)
	if err != nil {
		return nil, err
	}
	seen := make(map[txn.Name]Seen, len(names))
	for _, name := range names {
		var s Seen
		s.Row, s.HasRow = rows[name]
		_, listed := prepared.Names[name]
		s.Session = s.Row.holder
		switch {
		case !listed && s.HasRow:
			s.State = StateHidden
		case !listed:
			s.State = StateAbsent
		case s.Row.holder != 0 && s.Row.Connection == 0 && commands[s.Row.holder] == commandIdle:
			s.State, s.Session = StateFree, 0
		case s.Row.holder != 0:
			s.State = StateAttached
		case commands[s.Row.Connection] == "Killed" || commands[s.Row.Connection] == "Busy":
			s.State = StateEnding
		default:
			s.State = StateFree
		}
		seen[name] = s
	}
	return seen, nil
}

// commandIdle is the command in the process list of a session that runs no statement.
const commandIdle = "Sleep"

// readCommands returns the current commands of the sessions on which the state of a prepared branch
// depends. It omits sessions that have terminated, or that the account may not see.
func readCommands(
	ctx context.Context, conn *sql.Conn, prepared Prepared, rows map[txn.Name]Row,
) (map[uint64]string, error) {
	var ids []string
	for name, r := range rows {
		_, isListed := prepared.Names[name]
		// With both IDs the branch is attached, and with neither it is free.
		if isListed && (r.holder == 0) != (r.Connection == 0) {
			ids = append(ids, fmt.Sprint(max(r.holder, r.Connection)))
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	found, err := conn.QueryContext(ctx, `SELECT id, command FROM information_schema.processlist
		WHERE id IN (`+strings.Join(ids, ", ")+`)`)
	if err != nil {
		return nil, err
	}
	defer found.Close()
	commands := map[uint64]string{}
	for found.Next() {
		var id uint64
		var command string
		if err := found.Scan(&id, &command); err != nil {
			return nil, err
		}
		commands[id] = command
	}
	return commands, found.Err()
}

// Detach kills a session, so other sessions can finish its prepared branch. Pass only a session
// that [Sight] reported as attached, and whose client will not reuse it. At MariaDB, a waiting
// migration can then lose the branch's rows. A session that has already terminated is not an error.
func Detach(ctx context.Context, conn *sql.Conn, session uint64) error {
	err := exec(ctx, conn, fmt.Sprintf("KILL CONNECTION %d", session))
	if Number(err) == numNoThread {
		return nil
	}
	return err
}
