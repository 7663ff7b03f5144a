package serve_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
)

// TestConnectionsAreRefusedBeforeFilesRunOut: those beyond the limit are closed at once, those at
// the other address are not, and a slot that becomes free is used again.
func TestConnectionsAreRefusedBeforeFilesRunOut(t *testing.T) {
	const own, places = 64, 40
	f := face()
	f.Files, f.OpenFiles = 100, own+100+places
	l, err := f.Listen()
	if err != nil {
		t.Fatal(err)
	}
	s := l.Serve(nothing, serve.NewHandler(serve.NewRegistry("v1"),
		func(context.Context) []serve.Check { return nil }))
	defer s.Stop(t.Context())
	grpcAddr, httpAddr := l.Addrs()
	var held []net.Conn
	for range places - places/4 {
		held = append(held, connect(t, grpcAddr))
	}
	if !refused(t, connect(t, grpcAddr)) {
		t.Error("a connection without a place was taken")
	}
	if code, _ := get(t, "http://"+httpAddr+"/livez"); code != http.StatusOK {
		t.Errorf("a probe gets %d", code)
	}
	if err := held[0].Close(); err != nil {
		t.Fatal(err)
	}
	for refused(t, connect(t, grpcAddr)) {
		continue // until the server has seen the end of the other one
	}
}

// TestConnectionsAreShared: a client that has all connections loses some of them to another one,
// until both have half.
func TestConnectionsAreShared(t *testing.T) {
	const own, places = 64, 40
	f := face()
	f.OpenFiles = own + places
	l, err := f.Listen()
	if err != nil {
		t.Fatal(err)
	}
	l.TrustClaimedHosts()
	s := l.Serve(nothing, http.NotFoundHandler())
	defer s.Stop(t.Context())
	addr, _ := l.Addrs()
	for _, c := range []struct {
		host string
		most int
	}{{"127.0.0.2", places - places/4}, {"127.0.0.3", (places - places/4) / 2}, {"127.0.0.2", 0}} {
		n := 0
		for !refused(t, connectFrom(t, c.host, addr)) {
			n++
		}
		if n != c.most {
			t.Errorf("%s gets %d more connections, want %d", c.host, n, c.most)
		}
	}
}

// connect opens a connection, and says nothing. It is closed with the test.
func connect(t *testing.T, addr string) net.Conn {
	t.Helper()
	return connectFrom(t, "", addr)
}

// dialFrom claims to be on a host, unless that is "": see Listener.TrustClaimedHosts.
func dialFrom(host, addr string) (net.Conn, error) {
	conn, err := net.Dial("tcp", addr)
	if err == nil && host != "" {
		_, err = conn.Write(net.ParseIP(host).To4())
	}
	return conn, err
}

func connectFrom(t *testing.T, host, addr string) net.Conn {
	t.Helper()
	c, err := dialFrom(host, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// refused reports whether the server has closed a connection. To one that it takes it speaks first.
func refused(t *testing.T, c net.Conn) bool {
	t.Helper()
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	const settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	_, err := io.WriteString(c, preface+settings)
	if err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	return err != nil
}

// TestFewFilesAreTold: a process that can hardly serve says how many files it needs, or does not
// start.
func TestFewFilesAreTold(t *testing.T) {
	var log bytes.Buffer
	f := face()
	f.Logger = slog.New(slog.NewTextHandler(&log, nil))
	f.Files, f.OpenFiles = 100, 400
	l, err := f.Listen()
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil || !strings.Contains(log.String(), "ulimit -n 420") {
		t.Errorf("%v, log %s", err, &log)
	}
	f.OpenFiles = 50
	_, err = f.Listen()
	e, ok := errors.AsType[*exit.Error](err)
	if !ok || e.Code != exit.Usage || !strings.Contains(e.Do, "at least 420") {
		t.Errorf("50 files: %v", err)
	}
	log.Reset()
	f.OpenFiles = 420
	if l, err = f.Listen(); err != nil || l.Close() != nil || log.Len() > 0 {
		t.Errorf("enough files: %v, %s", err, &log)
	}
}
