package compose

import (
	"path"
	"slices"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/goccy/go-yaml"
)

// TestFullFile holds the file with MariaDB, Prometheus and Grafana to the same facts, where they do
// not depend on the kind of a database.
func TestFullFile(t *testing.T) {
	p, err := loadIn(t.Context(), "deploy/compose", read(t, "deploy/compose/compose.yaml"),
		types.Mapping{})
	if err != nil {
		t.Fatal(err)
	}
	for _, fact := range []string{"health", "images", "secrets", "order", "data on volumes",
		"hardening", "plain text", "resources and URLs", "the log is made"} {
		for _, fault := range facts()[fact](p) {
			t.Errorf("%s: %s", fact, fault)
		}
	}
	for _, fault := range loopbackOnly(p) {
		t.Error(fault)
	}
	shown(t, p)
}

// shown wants Grafana to find Prometheus, and gavel's dashboard.
func shown(t *testing.T, p *types.Project) {
	t.Helper()
	var source struct{ Datasources []struct{ URL string } }
	var boards struct {
		Providers []struct{ Options struct{ Path string } }
	}
	for name, into := range map[string]any{"datasource": &source, "dashboards": &boards} {
		text := read(t, "deploy/compose/grafana/"+name+".yaml")
		if err := yaml.Unmarshal([]byte(text), into); err != nil {
			t.Fatal(err)
		}
	}
	listens := port(flag(p.Services["prometheus"], "web.listen-address")[0])
	if got, want := source.Datasources[0].URL, "http://prometheus:"+listens; got != want {
		t.Errorf("Grafana asks %s, and Prometheus is at %s", got, want)
	}
	grafana := p.Services["grafana"]
	home := *grafana.Environment["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"]
	mounted := func(v types.ServiceVolumeConfig) bool { return v.Target == home }
	if !slices.ContainsFunc(grafana.Volumes, mounted) ||
		path.Dir(home) != boards.Providers[0].Options.Path {
		t.Errorf("Grafana has no dashboard at %s", home)
	}
}
