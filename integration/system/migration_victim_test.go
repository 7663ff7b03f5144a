//go:build integration || soak

package system

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

const stalledLine = "the victim has stalled"

// startVictim starts a client process, and returns when it has stalled with a prepared branch in
// bank. At MariaDB its transaction has been decided, so the coordinator must commit that branch.
func (d paymentLoad) startVictim(t *testing.T) *testproc.Process {
	stall := "VICTIM_STALLS_BEFORE=XA COMMIT"
	if d.server.MySQL() { // The client sends no XA COMMIT there.
		stall = "VICTIM_STALLS_AFTER=XA PREPARE"
	}
	env := []string{"VICTIM_SOCKET=" + d.socket, "VICTIM_COORDINATOR=" + d.coordinator, stall}
	p := testproc.Start(t, testproc.Command(env, os.Args[0], "-test.run=^TestMigrationsUnderLoad$"))
	must(t, p.Await("the victim to stall", func() bool {
		return strings.Contains(p.Output(), stalledLine)
	}))
	return p
}

// playVictim does not return if startVictim has started this process.
func playVictim(t *testing.T) {
	d := paymentLoad{socket: os.Getenv("VICTIM_SOCKET"),
		coordinator: os.Getenv("VICTIM_COORDINATOR")}
	if d.socket == "" {
		return
	}
	pay := d.connectPayer(t, func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		return stallingConn{c}, err
	})
	t.Fatalf("the payment has ended without the expected statement: %v", pay(0))
}

type stallingConn struct{ net.Conn }

func (c stallingConn) Write(packet []byte) (int, error) {
	stallAt(packet, os.Getenv("VICTIM_STALLS_BEFORE"))
	defer stallAt(packet, os.Getenv("VICTIM_STALLS_AFTER"))
	return c.Conn.Write(packet)
}

func stallAt(packet []byte, statement string) {
	if statement != "" && bytes.Contains(packet, []byte(statement)) {
		fmt.Println(stalledLine)
		select {}
	}
}
