package web_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
)

func begin(f *fake, method, contentType string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, web.Path+"BeginTransaction",
		strings.NewReader(`{"resources": ["bank_a"], "timeout": 30}`))
	r.Header.Set("Content-Type", contentType)
	w := httptest.NewRecorder()
	web.Handler(server.New(f, server.Options{}), web.Options{}).ServeHTTP(w, r)
	return w
}

func TestTimeoutInSecondsReachesTheCoordinator(t *testing.T) {
	f := &fake{}
	w := begin(f, http.MethodPost, "application/json; charset=UTF-8")
	if w.Code != http.StatusOK || f.begun.Timeout != 30*time.Second {
		t.Errorf("%d %s, asked %+v", w.Code, w.Body, f.begun)
	}
}

// A page of another site can send each of these without asking the server first.
func TestFormsAreRefusedWithTheRightHeader(t *testing.T) {
	for _, c := range []struct {
		method, contentType string
		status              int
	}{
		{"POST", "application/x-www-form-urlencoded", 415}, {"POST", "text/plain", 415},
		{"POST", "multipart/form-data; boundary=x", 415}, {"POST", "", 415}, {"GET", "", 405},
	} {
		f := &fake{}
		w := begin(f, c.method, c.contentType)
		var refusal struct{ Code, Message string }
		if err := json.Unmarshal(w.Body.Bytes(), &refusal); err != nil || w.Code != c.status ||
			refusal.Code != "invalid_argument" || f.begun.Resources != nil ||
			!strings.Contains(refusal.Message, "-H 'Content-Type: application/json'") {
			t.Errorf("%+v: %d %s, asked %+v", c, w.Code, w.Body, f.begun)
		}
	}
}
