package node

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// TestKilledOwnerIsFoundOut although its listener, which the kernel closes later than its
// connections, has accepted another one. One that was never reached is not taken for a killed one.
func TestKilledOwnerIsFoundOut(t *testing.T) {
	l, err := net.Listen("tcp", testmain.ReservedAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	accept := func() {
		t.Helper()
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if err := conn.Close(); err != nil {
			t.Fatal(err)
		}
	}
	watch := func(ctx context.Context) chan bool {
		said := make(chan bool, 1)
		go func() { said <- AwaitProcessExit(ctx, addr, insecure.NewCredentials(), "here") }()
		return said
	}
	said := watch(t.Context())
	accept()
	accept()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if !<-said {
		t.Error("an owner that was killed is taken for one that works")
	}

	ctx, cancel := context.WithCancel(t.Context())
	said = watch(ctx)
	if l, err = net.Listen("tcp", addr); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	accept()
	cancel()
	if <-said {
		t.Error("an owner that was not there at first is taken for one that was killed")
	}
}
