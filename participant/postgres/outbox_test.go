package postgres_test

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// silentConn is a connection whose machine is gone when its outbox is first looked at. Only the
// first one of those that share lost is lost.
type silentConn struct {
	net.Conn
	lost *atomic.Bool
}

func (c silentConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("DELETE FROM gavel.outbox")) && c.lost.CompareAndSwap(false, true) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// TestOutboxLeavesSilentServer: a server that no longer answers does not keep notifications from
// being sent over the next connection.
func TestOutboxLeavesSilentServer(t *testing.T) {
	connect(t, srv, "postgres").run("CREATE DATABASE notices")
	dsn := srv.DSN("notices")
	app, err := pgconn.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close(context.Background())
	observer := &session{PgConn: app, t: t}
	observer.run(strings.Join(pgbranch.OutboxSchema("gavel"), ";"))
	observer.run("LISTEN news; INSERT INTO gavel.outbox (topic) VALUES ('news')")
	c := config(srv)
	c.DSN = dsn + "&user=gavel"
	r, err := postgres.New(c)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	r.OutboxAnswer(time.Second)
	var lost atomic.Bool
	r.Dial(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return silentConn{conn, &lost}, err
	})
	fence := newFence()
	if _, err := r.List(t.Context(), fence); err != nil || r.Sends() {
		t.Fatalf("a list without the right to finish branches: %v, sends: %v", err, r.Sends())
	}
	if err := r.Hello(t.Context(), fence); err != nil {
		t.Fatal(err)
	}
	if _, err := r.List(t.Context(), fence); err != nil || !r.Sends() {
		t.Fatalf("a list with the right to finish branches: %v, sends: %v", err, r.Sends())
	}
	limited, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := app.WaitForNotification(limited); err != nil || !lost.Load() {
		t.Errorf("not notified: %v (a connection was lost: %v)", err, lost.Load())
	}
}
