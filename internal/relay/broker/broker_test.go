package broker_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/relay/broker"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// secret is in addresses, and must be in no text.
const secret = "hush"

func message(topic string) broker.Message {
	return broker.Message{ID: "7", Message: pgbranch.Message{Topic: topic, Key: "alice",
		Payload: []byte("paid"), Headers: map[string]string{"Content-Type": "text/plain"}}}
}

func open(t *testing.T, address string) *broker.Broker {
	t.Helper()
	b, err := broker.Open(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

func TestAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"kafka://app:hush@a,b:1?tls=true&sasl=scram-sha-256": "kafka://a:9092,b:1",
		"nats://app:hush@a:4222,b:4222?creds=/etc/creds":     "nats://a:4222,b:4222",
		"https://app:hush@a/hook/hush?token=hush":            "https://a",
	} {
		if got := open(t, address).String(); got != want {
			t.Errorf("%s is shown as %s", address, got)
		}
	}
	for address, want := range map[string]string{
		"":                               "cannot be parsed",
		"amqp://app:hush@a":              "must begin with kafka://",
		"kafka://app:hush%@a":            "percent-encoded",
		"kafka://app:hush@a?tsl=true":    "unknown parameter",
		"nats://a?sasl=plain":            "unknown parameter",
		"kafka://a?tls=true;sasl=plain":  "is not valid",
		"nats://a?tls=true;creds=/hush":  "is not valid",
		"kafka://a?tls=hush":             "tls of a broker has a wrong value",
		"kafka://a?ca=/hush":             "need tls=true",
		"kafka://a?tls=true&cert=/c":     "must be given together",
		"kafka://a?sasl=plain":           "needs a user",
		"kafka://u:hush@a?sasl=x":        "must be one of",
		"kafka://a?max_message_bytes=-1": "wrong parameters",
		"kafka://a?partitioner=hush":     "must be one of murmur2",
		"http://a?gavel_ca=/hush":        "need https://",
		"https://a?gavel_cert=/hush":     "must be given together",
		"https://a?gavel_ca=":            "gavel_ca of a broker has a wrong value",
		"https://a?gavel_later=409,200":  "between 400 and 499",
	} {
		_, err := broker.OpenAll(dsn.Source{}, map[string]string{"orders": address})
		if _, isMistake := errors.AsType[*usertext.Error](err); !isMistake ||
			!strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), "--publish orders") ||
			strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v, want %q", address, err, want)
		}
	}
}

// TestHTTPAnswers: only 2xx means that the message has arrived. A redirect would lose it.
func TestHTTPAnswers(t *testing.T) {
	status := http.StatusOK
	site := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Method != http.MethodPost || string(body) != "paid" ||
			r.Header.Get("Idempotency-Key") != "7" || r.Header.Get("Message-Uuid") != "7" ||
			r.Header.Get("Content-Type") != "text/plain" {
			t.Errorf("%s %q, %v: %v", r.Method, body, r.Header, err)
		}
		if status/100 == 3 {
			out.Header().Set("Location", "/elsewhere")
		}
		out.WriteHeader(status)
	}))
	defer site.Close()
	b := open(t, site.URL+"/hook?token="+secret)
	for code, want := range map[int]string{200: "stored", 202: "stored", 204: "stored",
		301: "later", 302: "later", 303: "later", 307: "later", 400: "refused", 401: "later",
		403: "later", 404: "refused", 408: "later", 410: "refused", 413: "refused", 425: "later",
		409: "refused", 421: "later", 423: "later", 429: "later", 499: "later",
		500: "later", 503: "later"} {
		status = code
		err := b.Publish(t.Context(), message("orders"))
		_, refused := errors.AsType[*broker.RefusedError](err)
		got := map[bool]string{true: "refused", false: "later"}[refused]
		if err == nil {
			got = "stored"
		}
		if got != want {
			t.Errorf("%d: %s, want %s (%v)", code, got, want, err)
		}
	}
}

// TestUnreachable: a broker that is down refuses no message, and the error has no secret.
func TestUnreachable(t *testing.T) {
	nowhere := testmain.RefusingAddr(t)
	for _, address := range []string{"http://app:hush@%s/hush?token=hush", "nats://app:hush@%s",
		"kafka://app:hush@%s"} {
		err := open(t, fmt.Sprintf(address, nowhere)).Publish(t.Context(), message("orders"))
		_, refused := errors.AsType[*broker.RefusedError](err)
		if err == nil || refused || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", address, err)
		}
	}
}
