package web_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/txn"
)

// locker is a coordinator whose locks are all granted with the highest token.
type locker struct{ fake }

func (l *locker) AcquireLock(_ context.Context, r txn.LockRequest) (txn.Lock, error) {
	return txn.Lock{Name: r.Name, Token: 1<<63 - 1, Left: r.TTL}, l.err
}

func (l *locker) RenewLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return l.AcquireLock(ctx, r)
}

func (l *locker) ReleaseLock(context.Context, txn.LockRequest) error { return l.err }

func (l *locker) Locks(context.Context, string, string, int) ([]txn.Lock, error) {
	return []txn.Lock{{Name: "a", Token: 1, ID: testID()}}, l.err
}

// TestLocksInJSON: tokens are exact, for clients whose numbers are floats too.
func TestLocksInJSON(t *testing.T) {
	l := &locker{}
	s := httptest.NewServer(web.Handler(server.New(l, server.Options{}), web.Options{}))
	t.Cleanup(s.Close)
	const session = `"name": "nightly-report", "session": "0123456789abcdef"`
	for _, c := range []struct{ method, body, want string }{
		{"AcquireLock", `{` + session + `, "ttl": "20s", "wait": "60s"}`,
			`"token":"9223372036854775807","left":"20s"`},
		{"RenewLock", `{` + session + `, "token": "9223372036854775807"}`,
			`"token":"9223372036854775807"`},
		{"ReleaseLock", `{` + session + `, "token": "7"}`, `{}`},
		{"ReleaseLock", `{` + session + `, "token": "9223372036854775808"}`, `token: must be that`},
		{"AcquireLock", `{` + session + `, "ttl": "0s"}`, `ttl: must be between 1s and 1h0m0s`},
		{"AcquireLock", `{` + session + `, "transactionId": "7"}`, `transaction_id`},
		{"ListLocks", `{"pageSize": 1}`, `"nextPageToken":"a"`},
		{"ListLocks", `{"pageSize": 1001}`, `page_size: must be between 0 and 1000 (got 1001)`},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			s.URL+web.LockPath+c.method, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		_, text := do(t, s, r)
		if text = strings.ReplaceAll(text, `": `, `":`); !strings.Contains(
			strings.ReplaceAll(text, ", ", ","), strings.ReplaceAll(c.want, ", ", ",")) {
			t.Errorf("%s %s: %s", c.method, c.body, text)
		}
	}
}
