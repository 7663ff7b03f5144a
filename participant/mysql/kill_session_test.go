//go:build integration || soak

package mysql_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// readKillArguments returns the arguments of KILL_SESSION, as a client reads them.
func (s *session) readKillArguments() (serverID, id, runMark string) {
	s.t.Helper()
	columns := make([]any, 16)
	for i := range columns {
		columns[i] = new(any)
	}
	columns[8], columns[9], columns[15] = &serverID, &id, &runMark
	if err := s.QueryRowContext(s.t.Context(), branchsql.ReadServer).Scan(columns...); err != nil {
		s.t.Fatal(err)
	}
	return serverID, id, runMark
}

func TestKillSessionSparesTheSessionsOfARestartedServer(t *testing.T) {
	before := connect(t, srv, "app", "bank")
	_, _, oldMark := before.readKillArguments()
	// Two runs differ by their start times, which have a resolution of one second.
	await(t, "a second of uptime", func() bool {
		return before.ask("SELECT UNIX_TIMESTAMP() > ("+oldMark+" >> 24 & 0xFFFFFFFF)") == "1"
	})
	crash(t)
	victim, killer := connect(t, srv, "app", "bank"), connect(t, srv, "app", "bank")
	serverID, id, mark := victim.readKillArguments()

	_, err := killer.ExecContext(t.Context(),
		branchsql.Fill(branchsql.KillSession, serverID, id, oldMark))
	if xabranch.Number(err) != 1094 {
		t.Fatalf("a KILL from before the restart has found a session: %v", err)
	}
	victim.run("DO 0")
	killer.run(branchsql.Fill(branchsql.KillSession, serverID, id, mark))
	await(t, "the session's end", func() bool { return victim.PingContext(t.Context()) != nil })
}
