package checkup

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txlog"
)

// TestCheckDisk: a disk without room for a segment is reported before the log needs one.
func TestCheckDisk(t *testing.T) {
	info := txlog.Info{Segments: 2, Bytes: 128 << 20}
	for left, level := range map[int64]string{0: "FAIL", 1 << 20: "FAIL", 5 << 20: "warn",
		63 << 20: "warn", 64 << 20: "", 1 << 40: ""} {
		found := CheckDiskSpace("/var/lib/gavel", info, left)
		if level == "" {
			if len(found) > 0 {
				t.Errorf("%d left: %+v", left, found)
			}
			continue
		}
		if len(found) != 1 || found[0].Level != level ||
			!strings.Contains(found[0].What, "needs 64 MiB") ||
			!strings.Contains(found[0].Fix, "/var/lib/gavel") {
			t.Errorf("%d left: %+v", left, found)
		}
	}
}
