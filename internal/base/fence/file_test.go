package fence

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestDamageIsFound: any change of any byte, and any missing or added tail, keeps the participant
// from starting with fences that are not those it saw.
func TestDamageIsFound(t *testing.T) {
	good := formatFences(map[txn.LogID]txn.Fence{
		5: {Log: 5, Epoch: 3, LSN: 12345}, 77: {Log: 77, Epoch: 1, LSN: 9},
	})
	if _, err := parseFences(good); err != nil {
		t.Fatal(err)
	}
	bad := map[string]string{
		"empty": "", "title only": fileHeader, "longer": string(good) + "\n",
		"version 2": strings.Replace(string(good), "fences 1", "fences 2", 1),
	}
	for i := range good {
		flipped := []byte(string(good))
		flipped[i] ^= 1
		bad[fmt.Sprintf("flipped %d", i)] = string(flipped)
		bad[fmt.Sprintf("cut at %d", i)] = string(good[:i])
	}
	path := filepath.Join(t.TempDir(), "fences")
	for name, body := range bad {
		if err := os.WriteFile(path, []byte(body), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(path); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
