package checkup

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/threshold"
)

// TestCode: what is wrong weighs more than what does not answer.
func TestCode(t *testing.T) {
	wrong, silent := Fail("a", "", "wrong"), Fail("b", "", "no answer")
	silent.Unreachable = true
	for _, c := range []struct {
		found []Finding
		want  exit.Code
	}{
		{nil, exit.OK}, {[]Finding{OK("a", ""), Warn("a", "", "")}, exit.OK},
		{[]Finding{silent, OK("a", "")}, exit.Unreachable},
		{[]Finding{silent, wrong, silent}, exit.Failure},
	} {
		if got := ExitCode(c.found); got != c.want {
			t.Errorf("%+v: %d, want %d", c.found, got, c.want)
		}
	}
}

// TestSlowDisk: the middle of the times counts, because a single slow sync happens to every disk.
func TestSlowDisk(t *testing.T) {
	for _, c := range []struct {
		times []time.Duration
		level string
	}{
		{[]time.Duration{time.Millisecond}, "ok"},
		{[]time.Duration{time.Second, time.Millisecond, time.Millisecond}, "ok"},
		{[]time.Duration{time.Millisecond, time.Second, threshold.SlowSync}, "warn"},
	} {
		if f := checkSyncs(c.times); f.Level != c.level || (f.Fix == "") != (f.Level == "ok") {
			t.Errorf("%v: %+v", c.times, f)
		}
	}
}

// TestEndOfACertificate: two weeks before it there is a warning.
func TestEndOfACertificate(t *testing.T) {
	now := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	for left, level := range map[time.Duration]string{
		-time.Hour: "FAIL", 0: "FAIL", time.Hour: "warn",
		threshold.CertificateExpiry - 1: "warn", threshold.CertificateExpiry: "ok",
	} {
		if f := checkExpiry(now, now.Add(left), "cert.pem"); f.Level != level {
			t.Errorf("%s left: %+v", left, f)
		}
	}
}
