package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/userfile"
)

func TestFileAboveTheLimitIsRefused(t *testing.T) {
	dump := filepath.Join(t.TempDir(), "dump.sql")
	if err := os.WriteFile(dump, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(dump, userfile.MaxCredentials+1); err != nil {
		t.Fatal(err)
	}
	for _, address := range []string{"https://127.0.0.1:1/?gavel_ca=",
		"kafka://127.0.0.1:1?tls=true&ca=", "nats://127.0.0.1:1?creds="} {
		err := open(t, address+dump).Publish(t.Context(), message("orders"))
		if !strings.Contains(fmt.Sprint(err), "must be at most 16777216 bytes") {
			t.Errorf("%s: %v", address, err)
		}
	}
}
