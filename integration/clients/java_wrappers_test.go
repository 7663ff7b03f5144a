//go:build soak

package clients

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestJavaWrappers runs transfers through the common pools and wrappers at each database product.
func TestJavaWrappers(t *testing.T) {
	t.Parallel()
	home := filepath.Join(root, "clients", "java")
	path := append(languages.JavaClient(t, root),
		languages.JavaLibraries(t, root, "boot3,wrappers")...)
	path = append(path, languages.Javac(t, root, path,
		home+"/driver/checks/checks/Checks.java", home+"/driver/wrapperchecks"))
	for _, layout := range []string{"postgres-postgres", "mariadb-mysql"} {
		t.Run(layout, func(t *testing.T) {
			w := newMixedWorld(t, layout)
			cmd := testproc.Command(w.listEnv(),
				append(languages.JVM(path...), junit("WrapperChecks")...)...)
			cmd.Dir = t.TempDir() // P6Spy writes a log there.
			testproc.MustRun(t, cmd)
		})
	}
}

// javaAgents has the settings of each tracer, by the name of its jar. They send the spans to
// COLLECTOR, and turn off all other traffic.
var javaAgents = map[string]string{
	"opentelemetry-javaagent": `OTEL_EXPORTER_OTLP_ENDPOINT=http://COLLECTOR
		OTEL_METRICS_EXPORTER=none OTEL_LOGS_EXPORTER=none OTEL_BSP_SCHEDULE_DELAY=100
		OTEL_JAVA_ENABLED_RESOURCE_PROVIDERS=none`,
	"dd-java-agent": `DD_TRACE_AGENT_URL=http://COLLECTOR DD_INSTRUMENTATION_TELEMETRY_ENABLED=false
		DD_REMOTE_CONFIGURATION_ENABLED=false DD_REMOTE_CONFIG_ENABLED=false
		DD_JMXFETCH_ENABLED=false DD_TRACE_HEALTH_METRICS_ENABLED=false DD_APPSEC_ENABLED=false
		DD_CRASHTRACKING_ENABLED=false DD_TRACE_STARTUP_LOGS=false`,
	"sentry-opentelemetry-agent": `SENTRY_DSN=http://key@COLLECTOR/1 SENTRY_TRACES_SAMPLE_RATE=1
		SENTRY_SEND_CLIENT_REPORTS=false OTEL_TRACES_EXPORTER=none OTEL_METRICS_EXPORTER=none
		OTEL_LOGS_EXPORTER=none OTEL_JAVA_ENABLED_RESOURCE_PROVIDERS=none`,
}

// TestJavaTracers runs the basic rows under each agent. A span must have the program's own text.
func TestJavaTracers(t *testing.T) {
	t.Parallel()
	w, jars := newWorld(t), languages.JavaLibraries(t, root, "boot3,tracers")
	jvm := prepareJava(t, filepath.Join(root, "clients", "java"))["boot4"]
	for name, settings := range javaAgents {
		t.Run(name, func(t *testing.T) {
			spans := &jdbcSpans{}
			collector := httptest.NewServer(spans)
			t.Cleanup(collector.Close)
			env := strings.ReplaceAll(settings, "COLLECTOR", collector.Listener.Addr().String())
			jar := slices.IndexFunc(jars, func(j string) bool { return strings.Contains(j, name) })
			command := slices.Insert(slices.Clone(jvm), 1, "-javaagent:"+jars[jar])
			driver := startTracedJVM(t, strings.Fields(env), command)
			basics := behaviour{check: func(c *trial) {
				c.runChecks(commits, blockFails, errorIgnored, prepareFails, lateStatement)
			}}
			c := w.newTrial(javaLanguage.libraries[0], driver, nil, hang)
			if err := c.try(basics); err != nil {
				t.Fatal(err)
			}
			if !testmain.Poll(hang, spans.hasUpdate.Load) {
				t.Error("no span has the program's UPDATE")
			}
			if spans.hasCombinedText.Load() {
				t.Error("a span has the client's statements in front of the program's UPDATE")
			}
		})
	}
}

// startTracedJVM waits longer than startProcess, because an agent rewrites many classes first.
func startTracedJVM(t *testing.T, env, command []string) *testproc.Process {
	t.Helper()
	p, err := testproc.Launch(testproc.Command(env, command...), filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	testmain.Poll(5*hang, func() bool {
		p.HTTP = testproc.Address(p.Output(), "listening")
		return p.HTTP != "" || p.Ended()
	})
	if p.HTTP == "" {
		t.Fatalf("the driver does not listen:\n%s", p.Output())
	}
	return p
}

// jdbcSpans is a collector for any tracer. Protobuf, MessagePack and JSON all keep texts readable.
type jdbcSpans struct{ hasUpdate, hasCombinedText atomic.Bool }

var tracedUpdate = regexp.MustCompile(`(\) ?; ?)?UPDATE acct SET`)

func (s *jdbcSpans) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet { // Datadog asks for optional features.
		http.NotFound(w, r)
		return
	}
	var body []byte
	var err error
	if r.Header.Get("Content-Encoding") == "gzip" {
		r.Body, err = gzip.NewReader(r.Body)
	}
	if err == nil {
		body, err = io.ReadAll(r.Body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	for _, match := range tracedUpdate.FindAllSubmatch(body, -1) {
		if match[1] != nil {
			s.hasCombinedText.Store(true)
		}
		s.hasUpdate.Store(true)
	}
}
