//go:build integration || soak

package outbox

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m, banktest.Servers()...) }

// TestEachRelayContinuesForTheOther: two replicas start one each, and the first one ends.
func TestEachRelayContinuesForTheOther(t *testing.T) {
	w, arrived := banktest.New(t), make(chan string, 100)
	site := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		arrived <- string(body)
	}))
	t.Cleanup(site.Close)
	t.Setenv("BANK_A", banktest.A.DSN("postgres"))
	start := func() *Relay {
		r, err := Start(Config{Resources: map[string]string{"bank_a": "env:BANK_A"},
			Publish: map[string]string{"*": site.URL}, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		banktest.CloseOnCleanup(t, r)
		return r
	}
	deliver := func(text string) {
		err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
			return w.A.Publish(ctx, pgxtx.Message{Topic: "paid", Payload: []byte(text)})
		})
		if err != nil {
			t.Fatal(err)
		}
		// An earlier message may arrive again.
		testmain.Await(t, text+" arrives", func() bool {
			return len(arrived) > 0 && <-arrived == text
		})
	}
	first := start()
	deliver("one")
	start()
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	deliver("two")
}

func TestStartNamesWhatIsWrong(t *testing.T) {
	site := map[string]string{"*": "http://" + testmain.RefusingAddr(t)}
	for want, cfg := range map[string]Config{
		"must have an entry": {Publish: site},
		"must be a PostgreSQL database": {Publish: site,
			Resources: map[string]string{"stock": "kv:" + t.TempDir()}},
		"GAVEL_TEST_UNSET": {Publish: site,
			Resources: map[string]string{"bank_a": "env:GAVEL_TEST_UNSET"}},
	} {
		if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
