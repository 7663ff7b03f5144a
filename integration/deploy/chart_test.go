//go:build soak

package deploy

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

var rewrite = flag.Bool("rewrite", false, "render deploy/ha/kubernetes/gavel.yaml again")

// chart is that of Helm, with the program that reads it.
type chart struct{ helm, dir string }

// tools finds helm, and builds the program that reads manifests as strictly as an API server.
func tools(t *testing.T) (c chart, strict string) {
	t.Helper()
	dir := testmain.Tool(t, "kubernetes")
	strict = filepath.Join(t.TempDir(), "strict")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", strict, ".")
	build.Dir = "testdata/strict"
	testproc.MustRun(t, build)
	return chart{filepath.Join(dir, "bin/helm"), filepath.Join(root, "deploy/helm/gavel")}, strict
}

// run runs helm on the chart.
func (c chart) run(t *testing.T, command []string, values ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), c.helm, append(append(command, c.dir), values...)...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd.Args, err, out, errs.Bytes())
	}
	return out
}

// render returns the manifests of a release that is named gavel.
func (c chart) render(t *testing.T, values ...string) []byte {
	t.Helper()
	return c.run(t, []string{"template", "gavel"}, values...)
}

// TestChart: the chart renders what Kubernetes accepts and gavel runs, and nothing else describes
// the coordinators of deploy/ha/kubernetes.
func TestChart(t *testing.T) {
	c, strict := tools(t)
	shared := []string{"--values", filepath.Join(root, "deploy/ha/values.yaml")}
	inPostgres := []string{"--set", "log=env:LOG_URL,lossless=true"}
	secure := []string{"--set", "tlsSecret=gavel-tls"}
	for name, values := range map[string][]string{
		"one coordinator": nil, "a shared log": shared, "TLS": secure,
		"a log in PostgreSQL": inPostgres,
		"everything": append([]string{"--set", "access.configMap=rights,imagePullSecrets={a}," +
			"log=etcd://e:1/x,antiAffinity=preferred,nodeSelector.disk=ssd,storageClass=fast," +
			"settings.drain=20s,serviceMonitor.enabled=true,serviceMonitor.labels.release=x"},
			secure...),
	} {
		t.Run("accepted: "+name, func(t *testing.T) {
			c.run(t, []string{"lint", "--strict"}, values...)
			check := exec.CommandContext(t.Context(), strict)
			check.Stdin = bytes.NewReader(c.render(t, values...))
			if out, err := check.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
	t.Run("mounts the pod's token on request", func(t *testing.T) {
		rendered := c.render(t, "--set", "access.serviceAccountToken=true")
		if !bytes.Contains(rendered, []byte("automountServiceAccountToken: true")) {
			t.Errorf("the token is not mounted:\n%s", rendered)
		}
	})
	t.Run("renders deploy/ha", func(t *testing.T) { compare(t, c.render(t, shared...)) })
	t.Run("one coordinator", func(t *testing.T) { alone(t, pods(objects(t, c.render(t)), nil)) })
	t.Run("log in PostgreSQL", func(t *testing.T) {
		rendered := c.render(t, inPostgres...)
		if bytes.Contains(rendered, []byte("volumeClaimTemplates")) {
			t.Errorf("the pods have claims:\n%s", rendered)
		}
		checkLogInPostgres(t, pods(objects(t, rendered), nil))
	})
	t.Run("TLS and rights", func(t *testing.T) {
		cert, key := certificate(t)
		rendered := c.render(t, append(secure, "--set", "access.secret=rights")...)
		alone(t, pods(objects(t, rendered), map[string]string{
			"access/access.yaml": "principals: {shop: {role: client, resources: ['bank_*']}}",
			"tls/ca.crt":         cert, "tls/tls.crt": cert, "tls/tls.key": key,
			"tls/ca.pem": cert, "tls/cert.pem": cert, "tls/key.pem": key}))
	})
}

// compare holds what the chart renders against the file, whose first lines are for its reader.
func compare(t *testing.T, rendered []byte) {
	file := filepath.Join(root, "deploy/ha/kubernetes/gavel.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	title, _, _ := strings.Cut(string(text), "---\n")
	want := title + string(rendered)
	if *rewrite {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if string(text) != want {
		t.Errorf("%s is not what the chart renders; run this test with -rewrite", file)
	}
}

// alone runs one coordinator with its log in a volume: it finds the log again after a crash, and a
// volume that is lost is not replaced by an empty log.
func alone(t *testing.T, all []box) {
	coordinators, makers := of(all, box.isCoordinator), of(all, box.runsOnce)
	if len(coordinators) != 1 || len(makers) != 1 {
		t.Fatalf("want one coordinator and what makes its log, got %+v", all)
	}
	s, running := boot(t, all)
	begin := s.client(coordinators)
	begin()
	running[coordinators[0].host].Kill()
	if err := s.finish(t.Context(), makers[0]); err != nil {
		t.Error(err)
	}
	again := s.start(coordinators[0])
	begin()
	again.Kill()
	if err := os.RemoveAll(s.volume(coordinators[0], "/var/lib/gavel")); err != nil {
		t.Fatal(err)
	}
	if s.finish(t.Context(), makers[0]) == nil {
		t.Error("there is an empty log in place of the lost one")
	}
}
