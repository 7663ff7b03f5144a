//go:build integration || soak

package pgjournal

import "testing"

func TestPrefixEndTreatsKeysAsBytes(t *testing.T) {
	for prefix, want := range map[string]string{
		"b": "c", "b\xff\xff": "c", "b\x80": "b\x81", "b\xfe\xff": "b\xff",
	} {
		if got := string(prefixEnd([]byte(prefix))); got != want {
			t.Errorf("prefixEnd(%q) = %q, want %q", prefix, got, want)
		}
	}
}
