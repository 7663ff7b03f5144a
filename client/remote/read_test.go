package remote

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestReadOfAnOlderCoordinatorSaysSo: the error is a refusal, so ReadTx does not ask again.
func TestReadOfAnOlderCoordinatorSaysSo(t *testing.T) {
	run(t, nil, func(t *testing.T, c *Client, _ *scripted) {
		_, start := c.StartRead(t.Context(), txn.ReadStart{Resources: []string{"a"}})
		_, check := c.CheckRead(t.Context(), txn.ReadCheck{Token: "t"})
		for _, err := range []error{start, check} {
			if txn.ReasonOf(err) == "" ||
				!strings.Contains(err.Error(), "too old to check consistent reads; update it") {
				t.Errorf("error %v", err)
			}
		}
	})
}
