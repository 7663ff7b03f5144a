//go:build integration || soak

package serve_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// prometheusConfig scrapes five times a second, so a rule soon has enough samples.
const prometheusConfig = `global: {scrape_interval: 200ms, evaluation_interval: 200ms}
rule_files: [rules.yaml]
alerting: {alertmanagers: [{static_configs: [{targets: ['%s']}]}]}
scrape_configs: [{job_name: bank, static_configs: [{targets: ['%s']}]}]
`

// alert is one that Prometheus sends.
type alert struct{ Labels, Annotations map[string]string }

// prometheusServer is a Prometheus that watches one target.
type prometheusServer struct {
	url string
	// alerts are those that fire, again and again.
	alerts chan alert
}

// startPrometheus runs a Prometheus with the rules until the test ends, and receives its alerts.
func startPrometheus(t *testing.T, target, rules string) *prometheusServer {
	t.Helper()
	s := &prometheusServer{alerts: make(chan alert, 1000)}
	manager := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var sent []alert
		if err := json.NewDecoder(r.Body).Decode(&sent); err != nil {
			t.Error(err)
		}
		for _, a := range sent {
			s.alerts <- a
		}
	}))
	t.Cleanup(manager.Close)
	dir := t.TempDir()
	for name, text := range map[string]string{"rules.yaml": rules,
		"prometheus.yaml": fmt.Sprintf(prometheusConfig, host(manager.URL), host(target))} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	address := testmain.ReservedAddr(t)
	cmd := exec.Command("prometheus", "--config.file="+filepath.Join(dir, "prometheus.yaml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+address)
	testproc.Start(t, cmd).AwaitListener(t, address)
	s.url = "http://" + address
	return s
}

func host(address string) string { return strings.TrimPrefix(address, "http://") }

// get decodes the data of an answer of Prometheus.
func (s *prometheusServer) get(t *testing.T, path string, data any) error {
	t.Helper()
	resp, err := http.Get(s.url + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer := struct {
		Data  any
		Error string
	}{Data: data}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return err
	}
	if answer.Error != "" {
		return fmt.Errorf("%s: %s", path, answer.Error)
	}
	return nil
}

// count returns the number of series in the answer to a query whose value is a number.
func (s *prometheusServer) count(t *testing.T, query string) (n int, err error) {
	t.Helper()
	var data struct{ Result []struct{ Value [2]any } }
	err = s.get(t, "/api/v1/query?query="+url.QueryEscape(query), &data)
	for _, series := range data.Result {
		if series.Value[1] != "NaN" {
			n++
		}
	}
	return n, err
}
