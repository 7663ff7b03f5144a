//go:build integration || soak

package serve_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// draw asks for the data of each panel of a dashboard.
func (s *prometheusServer) draw(t *testing.T, dashboard string) {
	t.Helper()
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(dashboard), &board); err != nil {
		t.Fatal(err)
	}
	if len(board.Panels) < 10 {
		t.Errorf("the dashboard has only %d panels", len(board.Panels))
	}
	variables := strings.NewReplacer("$job", "bank", "$__rate_interval", "2s")
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			query := variables.Replace(target.Expr)
			testmain.Await(t, p.Title+" has data: "+query, func() bool {
				n, err := s.count(t, query)
				if err != nil {
					t.Fatal(err)
				}
				return n > 0
			})
		}
	}
}
