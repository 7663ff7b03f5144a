//go:build soak

package faults_test

import (
	"database/sql"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// grantStep is a step that only the client of a MySQL delegate reports; see pointEdits.
type grantStep string

func (s grantStep) String() string { return string(s) }

const (
	afterGrant   grantStep = "afterGrant"
	afterMarker  grantStep = "afterMarker"
	afterCommit  grantStep = "afterCommit"
	beforeReport grantStep = "beforeReport"
	afterReport  grantStep = "afterReport"
)

// TestDelegateKillTable kills the client, the coordinator and the delegate's server before and
// after the grant, the marker, the COMMIT and the report.
func TestDelegateKillTable(t *testing.T) {
	steps := []fmt.Stringer{point.AfterVote, point.BeforeIntent, point.AfterIntent, afterGrant,
		afterMarker, afterCommit, beforeReport, point.BeforeForce, afterReport, point.BeforeEnd}
	kills := []fault{
		{"client", func(s *scenario) func() { return s.killProcess(s.client.Process) }},
		{"coordinator", (*scenario).killCoordinator},
		{"server", (*scenario).killMariaDB},
	}
	for _, server := range []string{"mysql-8.4", "mariadb-11.8"} {
		t.Run(server, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, server)
			s := startLayout(t, layout{name: withoutXA,
				workload: workload.Config{HasDelegate: true}})
			// gavel init has probed the database before it had markers.
			probeEvents := s.countXAEvents()
			for _, step := range steps {
				for _, kill := range kills {
					cell := fmt.Sprintf("%s/%s/%s", withoutXA, step, kill.name)
					if strings.Contains(cell, os.Getenv("GAVEL_CELL")) {
						s.runRound(step, kill)
					}
				}
			}
			s.auditAllRounds()
			if n := s.countXAEvents(); probeEvents == 0 || n != probeEvents {
				t.Errorf("the binary log had %d events of XA, and now has %d", probeEvents, n)
			}
		})
	}
}

func (s *scenario) countXAEvents() (n int) {
	for _, file := range s.readColumn("SHOW BINARY LOGS", 0) {
		for _, info := range s.readColumn("SHOW BINLOG EVENTS IN '"+file+"'", 5) {
			if strings.HasPrefix(info, "XA ") {
				n++
			}
		}
	}
	return n
}

// readColumn runs a SHOW statement at the delegate.
func (s *scenario) readColumn(query string, index int) (values []string) {
	rows, err := s.Databases[1].AdminSQL.QueryContext(s.ctx, query)
	s.must(err)
	defer rows.Close()
	columns, err := rows.Columns()
	s.must(err)
	var value sql.NullString
	targets := slices.Repeat([]any{new(any)}, len(columns))
	for targets[index] = &value; rows.Next(); values = append(values, value.String) {
		s.must(rows.Scan(targets...))
	}
	s.must(rows.Err())
	return values
}
