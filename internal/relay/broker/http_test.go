package broker_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/relay/broker"
)

// post sends a message to a handler, at an address with a query.
func post(t *testing.T, query string, m broker.Message, handle http.HandlerFunc) error {
	t.Helper()
	site := httptest.NewServer(handle)
	defer site.Close()
	return open(t, site.URL+query).Publish(t.Context(), m)
}

func isRefused(err error) bool {
	_, is := errors.AsType[*broker.RefusedError](err)
	return is
}

func TestStatusesForLaterAreAnOption(t *testing.T) {
	for status, want := range map[int]bool{404: false, 409: false, 410: true} {
		err := post(t, "/?z=%2f+x&gavel_later=404,409&a&gavel_other=1", message("orders"),
			func(out http.ResponseWriter, r *http.Request) {
				if r.URL.RawQuery != "z=%2f+x&a&gavel_other=1" {
					t.Errorf("the query is %s", r.URL.RawQuery)
				}
				out.WriteHeader(status)
			})
		if err == nil || isRefused(err) != want {
			t.Errorf("%d: %v, refused %v", status, err, isRefused(err))
		}
	}
}

func TestRetryAfterIsRead(t *testing.T) {
	for _, c := range []struct {
		status      int
		header      string
		want        time.Duration
		isRateLimit bool
	}{
		{429, "120", 2 * time.Minute, true},
		{503, "Sat, 01 Jan 2000 00:05:00 GMT", 5 * time.Minute, false},
		{503, "Fri, 31 Dec 1999 00:00:00 GMT", 0, false},
		{413, "7", 7 * time.Second, false},
		{409, "99999999999999999999", time.Hour, false},
		{503, "soon", -1, false},
		{503, "-5", -1, false},
	} {
		err := post(t, "", message("orders"), func(out http.ResponseWriter, _ *http.Request) {
			out.Header().Set("Date", "Sat, 01 Jan 2000 00:00:00 GMT")
			out.Header().Set("Retry-After", c.header)
			out.WriteHeader(c.status)
		})
		busy, ok := errors.AsType[*broker.BusyError](err)
		if !ok {
			busy = &broker.BusyError{RetryAfter: -1}
		}
		if err == nil || isRefused(err) || busy.RetryAfter != c.want ||
			busy.IsRateLimit != c.isRateLimit {
			t.Errorf("%+v: %#v", c, err)
		}
	}
}

func TestMetadataIsASCII(t *testing.T) {
	m := message("orders")
	m.Key = "山田　太郎 👩‍👧 \"\\\x7f\n"
	err := post(t, "", m, func(_ http.ResponseWriter, r *http.Request) {
		text := r.Header.Get("Message-Metadata")
		var got map[string]string
		if err := json.Unmarshal([]byte(text), &got); err != nil || got["gavel_key"] != m.Key ||
			strings.ContainsFunc(text, func(r rune) bool { return r > '~' }) {
			t.Errorf("the metadata is %s: %v", text, err)
		}
	})
	if err != nil {
		t.Error(err)
	}
}

// nginx would finish the handshake and answer 400, which is a refusal.
func TestExpiredCertificateIsNoRefusal(t *testing.T) {
	site := httptest.NewUnstartedServer(http.HandlerFunc(
		func(out http.ResponseWriter, _ *http.Request) { out.WriteHeader(http.StatusBadRequest) }))
	site.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	site.Config.ErrorLog = log.New(io.Discard, "", 0)
	site.StartTLS()
	defer site.Close()
	public, private, err := ed25519.GenerateKey(nil)
	expired := &x509.Certificate{NotAfter: time.Unix(1, 0)}
	cert, err2 := x509.CreateCertificate(rand.Reader, expired, expired, public, private)
	key, err3 := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(err, err2, err3); err != nil {
		t.Fatal(err)
	}
	write := func(kind string, content []byte) string {
		file := filepath.Join(t.TempDir(), "pem")
		text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content})
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	err = open(t, site.URL+"?gavel_ca="+write("CERTIFICATE", site.Certificate().Raw)+
		"&gavel_cert="+write("CERTIFICATE", cert)+"&gavel_key="+write("PRIVATE KEY", key)).
		Publish(t.Context(), message("orders"))
	if err == nil || isRefused(err) || !strings.Contains(err.Error(), "is valid only from") {
		t.Errorf("%v, refused %v", err, isRefused(err))
	}
}
