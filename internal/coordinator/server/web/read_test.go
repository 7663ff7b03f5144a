package web_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/txn"
)

// reader is a fake that compares snapshots: that of bank_b always lacks something.
type reader struct {
	fake

	asked txn.ReadCheck
}

func (r *reader) StartRead(_ context.Context, s txn.ReadStart) (string, error) {
	return strings.Join(s.Resources, "+"), nil
}

func (r *reader) CheckRead(_ context.Context, c txn.ReadCheck) ([]string, error) {
	r.asked = c
	return []string{"bank_b"}, nil
}

// TestReadInJSON: a client without a library reads several databases at one moment.
func TestReadInJSON(t *testing.T) {
	r := &reader{}
	s := site(t, r, web.Options{})
	code, body := post(t, s, "StartRead", `{"resources": ["bank_a", "bank_b"]}`)
	if code != http.StatusOK || !strings.Contains(body, `"bank_a+bank_b"`) {
		t.Errorf("%d %s", code, body)
	}
	code, body = post(t, s, "CheckRead", `{"token": "x", "strict": true, "snapshots": [{
		"resource": "bank_a", "identity": {"system": "7", "database": 5}, "timeline": 1,
		"min": "700", "max": "709", "running": ["700", "703"]}]}`)
	if code != http.StatusOK || !strings.Contains(body, `"bank_b"`) {
		t.Errorf("%d %s", code, body)
	}
	got := r.asked.Snapshots[0]
	if !r.asked.Strict || got.Identity != (txn.Identity{System: 7, Database: 5}) ||
		got.Max != 709 || !slices.Equal(got.Running, []uint64{700, 703}) {
		t.Errorf("asked for %+v", r.asked)
	}
}
