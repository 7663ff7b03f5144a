//go:build integration || soak

package xabranch_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// The words of read_only are those of MariaDB 12, the numbers those of older ones and of MySQL.
func TestPureIsOn(t *testing.T) {
	for text, want := range map[string]bool{"0": false, "OFF": false, "off": false, "": false,
		"1": true, "ON": true, "NO_LOCK": true, "NO_LOCK_NO_ADMIN": true} {
		if xabranch.IsOn(text) != want {
			t.Errorf("%q: %v", text, !want)
		}
	}
}

func TestPureTooOldGoesByTheVersion(t *testing.T) {
	for version, want := range map[string]bool{
		"10.5.1-MariaDB":             true,
		"10.4.34-MariaDB-log":        true,
		"5.5.68-MariaDB":             true,
		"5.5.5-10.4.3-MariaDB":       true,
		"10.5.2-MariaDB":             false,
		"10.11.19-MariaDB-0+deb12u1": false,
		"5.5.5-10.11.6-MariaDB-log":  false,
		"12.3.1-MariaDB":             false,
		"MariaDB of somebody's own":  false,
		"8.0.30":                     false,
		"8.4.2":                      false,
		"9.6.0":                      false,
		"8.0.29-0ubuntu0.22.04.2":    true,
		"5.7.44-log":                 true,
		"8.0.11-TiDB-v7.5.0":         true,
		"somebody's own":             true,
	} {
		if got := (xabranch.Place{Version: version}).TooOld(); got != want {
			t.Errorf("%s: %v, want %v", version, got, want)
		}
	}
}
