package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestConfig: every fault is reported at once.
func TestConfig(t *testing.T) {
	err := Config{
		Grace:     -1,
		MaxActive: -1,
		Resources: []Resource{{}, {Name: "a", Manager: newFakeDB(1)},
			{Name: "a", Manager: newFakeDB(1)}, {Name: "c"}},
	}.Validate()
	if joined, ok := err.(interface{ Unwrap() []error }); !ok || len(joined.Unwrap()) != 6 {
		t.Errorf("%v", err)
	}
	want := fmt.Sprintf(`1 to %d bytes of [A-Za-z0-9_.-] (got "")`, txn.MaxResourceNameLen)
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%v, want %s", err, want)
	}
}
