//go:build integration || soak

package alerts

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

// config makes Prometheus look five times a second, so that a rule has seen enough in a moment.
const config = `global: {scrape_interval: 200ms, evaluation_interval: 200ms}
rule_files: [rules.yaml]
alerting: {alertmanagers: [{static_configs: [{targets: ['%s']}]}]}
scrape_configs: [{job_name: bank, static_configs: [{targets: ['%s']}]}]
`

// alert is one that Prometheus sends.
type alert struct{ Labels, Annotations map[string]string }

// server is a Prometheus that watches one target.
type server struct {
	url string
	// alerts are those that fire, again and again.
	alerts chan alert
}

// watch starts a Prometheus with the rules, and receives its alerts. It is stopped with the test.
func watch(t *testing.T, target, rules string) *server {
	t.Helper()
	s := &server{alerts: make(chan alert, 1000)}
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
		"prometheus.yaml": fmt.Sprintf(config, host(manager.URL), host(target))} {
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
func (s *server) get(t *testing.T, path string, data any) error {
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
func (s *server) count(t *testing.T, query string) (n int, err error) {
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
