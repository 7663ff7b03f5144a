package pgbranch_test

import (
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// The early writer stands for a COMMIT that is delayed in the network. It has another role.
func TestAwaitWritersWaitsOnlyForEarlierWriters(t *testing.T) {
	early, late := open(t, srv, "other"), open(t, srv, "other")
	waiter, observer := open(t, srv, "app"), open(t, srv, "postgres")
	event := fmt.Sprint("SELECT wait_event FROM pg_stat_activity WHERE pid = ", waiter.PID())
	waiter.run(fmt.Sprint("SET statement_timeout = ", testmain.Timeout.Milliseconds()))
	early.write()
	done := make(chan error, 1)
	go func() { done <- waiter.try(pgbranch.AwaitWritersSQL()) }()
	testmain.Poll(testmain.Timeout, func() bool {
		return len(done) > 0 || observer.run(event) == "PgSleep"
	})
	if late.write(); len(done) > 0 {
		t.Error("the statement has returned before the commit")
	}
	early.run("COMMIT")
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestAwaitWritersFailsInsideATransaction(t *testing.T) {
	s := open(t, srv, "app")
	s.begin()
	if err := s.try(pgbranch.AwaitWritersSQL()); pgbranch.SQLState(err) != "2D000" {
		t.Errorf("got %v, want an invalid transaction termination", err)
	}
}
