package broker_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/relay/broker"
)

func TestFileIsReadAgainAfterAFailure(t *testing.T) {
	site := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "new" {
			out.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer site.Close()
	path := filepath.Join(t.TempDir(), "url")
	write := func(password string) {
		url := strings.Replace(site.URL, "://", "://gavel:"+password+"@", 1)
		if err := os.WriteFile(path, []byte(url), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	all, err := broker.OpenAll(dsn.Source{}, map[string]string{"*": "file:" + path})
	if err != nil {
		t.Fatal(err)
	}
	defer all.Close()
	write("new")
	if err := all.For("orders").Publish(t.Context(), message("orders")); err == nil {
		t.Error("the server accepts the old password")
	}
	if err := all.For("orders").Publish(t.Context(), message("orders")); err != nil {
		t.Error("the new password is not used:", err)
	}
}
