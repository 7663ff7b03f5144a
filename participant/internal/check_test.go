// Package internal tests the exported parts of the small packages below it, in one binary.
package internal_test

import (
	"crypto/tls"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

// TestClock: a server that was slow to answer has no wrong clock.
func TestClock(t *testing.T) {
	asked := time.Unix(1_800_000_000, 0)
	answered := asked.Add(10 * time.Second)
	for at, says := range map[time.Time]string{
		asked: "agree", asked.Add(5 * time.Second): "agree", answered: "agree",
		asked.Add(-999 * time.Millisecond): "agree", asked.Add(-time.Minute): "1m0s behind",
		answered.Add(time.Hour): "1h0m0s ahead of",
	} {
		c, err := check.Clock(asked, answered, strconv.FormatInt(at.UnixMicro(), 10))
		if err != nil || !strings.Contains(c.What, says) ||
			(c.Level == participant.LevelOK) != (says == "agree") {
			t.Errorf("%s: %+v, %v", at.Sub(asked), c, err)
		}
	}
	if _, err := check.Clock(asked, answered, "noon"); err == nil {
		t.Error("a clock without numbers is accepted")
	}
}

// line is a connection to an address.
type line struct {
	net.Conn
	to net.Addr
}

func (l line) RemoteAddr() net.Addr { return l.to }

// TestWire: only what leaves the machine in plaintext is a fault.
func TestWire(t *testing.T) {
	far := line{to: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 5432}}
	for _, c := range []struct {
		conn     net.Conn
		password bool
		says     string
	}{
		{line{to: &net.UnixAddr{Name: "/run/s"}}, true, ""},
		{line{to: &net.TCPAddr{IP: net.IPv6loopback}}, true, ""},
		{tls.Client(far, &tls.Config{}), true, ""},
		{far, true, "the password"}, {far, false, "the data"},
	} {
		got := check.Wire(c.conn, c.password, "encrypt")
		if c.says == "" != (got.Level == participant.LevelOK) ||
			!strings.Contains(got.What, c.says) {
			t.Errorf("%v: %+v", c.conn.RemoteAddr(), got)
		}
	}
}
