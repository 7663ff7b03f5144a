//go:build integration || soak

package libraries_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// receiver is an HTTP server that takes every message.
type receiver struct {
	*httptest.Server
	mu       sync.Mutex
	payloads []string
	// hook runs before the answer, under mu.
	hook func(payload string)
}

func newReceiver(t *testing.T) *receiver {
	r := &receiver{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, in *http.Request) {
		payload, err := io.ReadAll(in.Body)
		if err != nil {
			return // The relay has given the request up.
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.hook != nil {
			r.hook(string(payload))
		}
		r.payloads = append(r.payloads, string(payload))
	}))
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) setHook(hook func(string)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hook = hook
}

func (r *receiver) received() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.payloads)
}

// startNginx starts a proxy with nginx's default limits, which wants a client certificate.
func startNginx(t *testing.T, upstream string) (address string) {
	dir, port := t.TempDir(), testmain.ReservedPort(t)
	config := filepath.Join(dir, "nginx.conf")
	must(t, os.WriteFile(config, fmt.Appendf(nil, `daemon off; master_process off; pid nginx.pid;
		events {}
		http {
			access_log off; client_body_temp_path body; proxy_temp_path proxy;
			fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
			server {
				listen %s ssl; ssl_verify_client on; ssl_client_certificate %[2]s/ca.pem;
				ssl_certificate %[2]s/cert.pem; ssl_certificate_key %[2]s/key.pem;
				location / { proxy_pass %[3]s; }
			}
		}`, loopback(port), serverCerts(), upstream), 0o600))
	program, err := exec.LookPath("nginx")
	if err != nil {
		program = "/usr/sbin/nginx"
	}
	log := filepath.Join(dir, "log")
	p, err := testproc.Launch(
		exec.Command(program, "-p", dir, "-c", config, "-e", "stderr"), log)
	must(t, err)
	t.Cleanup(p.Kill)
	testmain.Await(t, "nginx", func() bool {
		if p.Ended() {
			out, _ := os.ReadFile(log)
			t.Fatalf("nginx has ended: %s", out)
		}
		return isListening(port)
	})
	return loopback(port)
}

func TestHTTPSBehindNginx(t *testing.T) {
	emptyOutbox(t)
	site := newReceiver(t)
	url := "https://" + startNginx(t, site.URL) + "/hook"
	writeNumbers(t, topic, 1, 3)
	untrusting := startRelay(t, url)
	awaitOutage(t)
	untrusting.end(syscall.SIGTERM)
	startRelay(t, url+fmt.Sprintf("?gavel_ca=%[1]s/ca.pem&gavel_cert=%[1]s/cert.pem"+
		"&gavel_key=%[1]s/key.pem", clientCerts()))
	awaitSent(t)
	checkFirstCopies(t, site.received(), 3)

	must(t, banktest.A.Exec(t.Context(), "postgres", `INSERT INTO gavel.message (topic, headers)
		SELECT 'paid', jsonb_build_object('trace', repeat('x', n))
		FROM unnest('{7000, 9000}'::int[]) AS n`))
	if got := awaitRefusals(t, 1); !strings.Contains(got, "large_client_header_buffers") {
		t.Errorf("the error has no advice: %s", got)
	}
	site.Close()
	emptyOutbox(t)
	writeNumbers(t, topic, 4, 4)
	awaitOutage(t)
}
