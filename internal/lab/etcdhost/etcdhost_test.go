//go:build integration || soak

package etcdhost_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func TestAMemberIsKilledAndComesBack(t *testing.T) {
	c := testdb.Etcd(t, etcdhost.Config{Members: 3})
	if got := c.URL("bank"); got != "etcd://"+strings.Join(c.Addresses(), ",")+"/bank" {
		t.Errorf("the URL is %s", got)
	}
	m := c.Members[1]
	first := m.PID()
	m.Kill()
	if err := m.Launch(t.Context()); err != nil {
		t.Fatal(err)
	}
	if m.PID() == first || m.PID() == 0 {
		t.Errorf("process %d, was %d", m.PID(), first)
	}
}

func TestAProgramThatIsMissing(t *testing.T) {
	_, err := etcdhost.Start(t.Context(), etcdhost.Config{Program: "/no/etcd"})
	if err == nil || !strings.Contains(err.Error(), "/no/etcd") {
		t.Error(err)
	}
}
