package testproc

import (
	"encoding/json"
	"strings"
	"testing"
)

// CheckUniqueKeys fails the test if a JSON line of a server log has a key twice. Log collectors
// would keep only one of the values.
func CheckUniqueKeys(t *testing.T, serverLog string) {
	t.Helper()
	for line := range strings.Lines(serverLog) {
		dec := json.NewDecoder(strings.NewReader(line))
		if first, err := dec.Token(); err != nil || first != json.Delim('{') {
			continue
		}
		for seen := map[json.Token]bool{}; dec.More(); {
			key, err := dec.Token()
			if err != nil || seen[key] || dec.Decode(new(any)) != nil {
				t.Errorf("the key %v is repeated or invalid: %s", key, line)
				break
			}
			seen[key] = true
		}
	}
}
