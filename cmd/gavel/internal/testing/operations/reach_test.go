//go:build integration || soak

package operations_test

import (
	"net"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestTheCoordinatorIsFound: by the flag, else by the variable; and what cannot be an address is
// refused under the name of where it stands.
func TestTheCoordinatorIsFound(t *testing.T) {
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	for _, variable := range []string{s.GRPC, "grpc://" + s.GRPC, " " + s.GRPC + "\n"} {
		t.Setenv("GAVEL_ADDR", variable)
		clitest.Run(t, "tx", "ls").Want(t, exit.OK)
	}
	t.Setenv("GAVEL_ADDR", "http://"+s.HTTP)
	clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC).Want(t, exit.OK)
	for _, args := range [][]string{{"tx", "ls"}, {"exec", "a", "select 1"}} {
		clitest.Run(t, args...).Want(t, exit.Usage, "GAVEL_ADDR: http:// is for the HTTP address")
	}
	t.Setenv("GAVEL_ADDR", s.HTTP)
	clitest.Run(t, "tx", "ls").Want(t, exit.Unreachable, s.HTTP+" does not answer",
		"this is the server's HTTP address")
	clitest.Run(t, "tx", "ls", "--coordinator", "").Want(t, exit.Usage, "--coordinator",
		"the address is empty")
	clitest.Run(t, "exec", "--coordinator", "7440", "a", "select 1").
		Want(t, exit.Usage, "write 127.0.0.1:7440")
}

// TestNobodyThere: a refused connection is told with its address, and does not cost the patience,
// which no test could wait for.
func TestNobodyThere(t *testing.T) {
	dead := testmain.RefusingAddr(t)
	t.Setenv("GAVEL_ADDR", dead)
	clitest.Run(t, "tx", "ls", "--timeout", "1d").Want(t, exit.Unreachable,
		"the coordinator at "+dead+" does not answer: dial tcp "+dead, "GAVEL_ADDR")
}

// TestSilentCoordinator: one that hangs is told with its address and a short reason.
func TestSilentCoordinator(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	at := l.Addr().String()
	t.Setenv("GAVEL_ADDR", at)
	clitest.Run(t, "tx", "ls", "--timeout", "100ms").Want(t, exit.Unreachable,
		"error: the coordinator at "+at+" does not answer: context deadline exceeded")
}

// TestSeveralCoordinators: a command takes a list of addresses and asks the one that serves. If
// none does, the error names each.
func TestSeveralCoordinators(t *testing.T) {
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	a, b := testmain.RefusingAddr(t), testmain.RefusingAddr(t)
	clitest.Run(t, "tx", "ls", "--coordinator", a+","+s.GRPC).Want(t, exit.OK)
	t.Setenv("GAVEL_ADDR", s.GRPC+","+a)
	clitest.Run(t, "tx", "ls").Want(t, exit.OK)
	t.Setenv("GAVEL_ADDR", a+","+b)
	clitest.Run(t, "tx", "ls", "--timeout", "1d").Want(t, exit.Unreachable,
		"none of the coordinators serves: "+a+": dial tcp", "; "+b+": dial tcp", "GAVEL_ADDR")
	t.Setenv("GAVEL_ADDR", s.GRPC+",http://"+s.HTTP)
	clitest.Run(t, "tx", "ls").Want(t, exit.Usage, "GAVEL_ADDR: address 2 of 2: http:// is for")
	clitest.Run(t, "tx", "ls", "--coordinator", "g1,,g3").Want(t, exit.Usage,
		"address 2 of 3: the address is empty")
}
