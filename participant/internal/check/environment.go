package check

import (
	"crypto/tls"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/participant"
)

// maxSkew is the clock skew at which timestamps in listings and server logs become misleading.
const maxSkew = time.Second

// Clock checks the skew between a server's clock and the local clock. server is the server's time
// in Unix microseconds. before and after are the local times around the query.
func Clock(before, after time.Time, server string) (participant.Check, error) {
	micros, err := strconv.ParseInt(server, 10, 64)
	if err != nil {
		return participant.Check{}, fmt.Errorf("clock of the server: %w", err)
	}
	at, skew := time.UnixMicro(micros), time.Duration(0)
	switch {
	case at.Before(before):
		skew = at.Sub(before)
	case at.After(after):
		skew = at.Sub(after)
	}
	if skew.Abs() < maxSkew {
		return OK("the clocks of server and this machine agree"), nil
	}
	than := "ahead of"
	if skew < 0 {
		than = "behind"
	}
	return Warn("synchronize the clocks of both machines by NTP, for example with chrony",
		"the server's clock is %s %s this machine's: times in lists and server logs mislead",
		skew.Abs().Round(time.Millisecond), than), nil
}

// Wire checks that a connection is encrypted or local. fix is the advice for enabling encryption.
func Wire(conn net.Conn, password bool, fix string) participant.Check {
	if _, encrypted := conn.(*tls.Conn); encrypted {
		return OK("the connection is encrypted")
	}
	addr, network := conn.RemoteAddr().(*net.TCPAddr)
	if !network || addr.IP.IsLoopback() {
		return OK("the connection does not leave this machine")
	}
	return Plaintext(addr.String(), password, fix)
}

// Plaintext returns the warning for an unencrypted connection to another machine.
func Plaintext(addr string, password bool, fix string) participant.Check {
	what := "the data of transactions"
	if password {
		what = "the password"
	}
	return Warn(fix, "the connection to %s is not encrypted: others on the network may read %s",
		addr, what)
}

// Span formats a duration in its largest unit, such as "3 days".
func Span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return d.Round(time.Millisecond).String()
}
