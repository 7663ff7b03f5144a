package compose

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
)

// TestHighlyAvailable holds the file for several coordinators to the same facts, where they do not
// depend on the databases.
func TestHighlyAvailable(t *testing.T) {
	text := read(t, "deploy/ha/compose.yaml")
	p, err := loadIn(t.Context(), "deploy/ha", text, databases())
	if err != nil {
		t.Fatal(err)
	}
	for _, fact := range []string{"health", "images", "secrets", "hardening", "plain text"} {
		for _, fault := range facts()[fact](p) {
			t.Errorf("%s: %s", fact, fault)
		}
	}
	for _, fault := range slices.Concat(loopbackOnly(p), ownWitness(p)) {
		t.Error(fault)
	}
}

// TestLogInPostgres holds the file without volumes to the same facts.
func TestLogInPostgres(t *testing.T) {
	env := databases()
	env["LOG_URL"] = "postgres://db-log/gavel"
	p, err := loadIn(t.Context(), "deploy/ha", read(t, "deploy/ha/compose.postgres.yaml"), env)
	if err != nil {
		t.Fatal(err)
	}
	faults := loopbackOnly(p)
	for _, fact := range []string{"health", "images", "secrets", "hardening", "plain text"} {
		faults = append(faults, facts()[fact](p)...)
	}
	for _, fault := range faults {
		t.Error(fault)
	}
}

// TestHighlyAvailableFactsCanFail breaks each of the facts that are this file's alone.
func TestHighlyAvailableFactsCanFail(t *testing.T) {
	text := read(t, "deploy/ha/compose.yaml")
	for _, m := range []struct{ old, new, want string }{
		{"127.0.0.1:7442:7440", "7442:7440", "gavel-2 publishes 7442 to the world"},
		{"witness_3:/var", "witness_2:/var", "gavel-3 has no witness of its own"},
		{"    - --witness=/var/lib/gavel\n", "", "0 coordinators have a witness, want 3"},
	} {
		p, err := loadIn(t.Context(), "deploy/ha", strings.Replace(text, m.old, m.new, 1),
			databases())
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Concat(loopbackOnly(p), ownWitness(p)); !slices.Contains(got, m.want) {
			t.Errorf("%q for %q: want %q among %q", m.new, m.old, m.want, got)
		}
	}
}

func databases() types.Mapping {
	return types.Mapping{"COORD_A": "postgres://db-a/bank", "COORD_B": "postgres://db-b/bank"}
}

func loopbackOnly(p *types.Project) []string {
	var out []string
	for name, s := range p.Services {
		for _, port := range s.Ports {
			if ip, err := netip.ParseAddr(port.HostIP); err != nil || !ip.IsLoopback() {
				out = append(out, fmt.Sprintf("%s publishes %s to the world", name, port.Published))
			}
		}
	}
	return out
}

// ownWitness wants each coordinator to remember on its own volume how far the log has come.
func ownWitness(p *types.Project) []string {
	var out, seen []string
	for _, s := range services(p, isCoordinator) {
		for _, dir := range flag(s, "witness") {
			volume := source(s, dir)
			if slices.Contains(seen, volume) || !mounted(s, dir) {
				out = append(out, s.Name+" has no witness of its own")
			}
			seen = append(seen, volume)
		}
	}
	if len(seen) != 3 {
		out = append(out, fmt.Sprintf("%d coordinators have a witness, want 3", len(seen)))
	}
	return out
}
