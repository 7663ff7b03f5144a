//go:build integration || soak

package operations_test

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const secret = "hunter2"

// TestParse: a text that is no place is refused with what to write, and is not repeated.
func TestParse(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"etcd://h1,h2:7,[::1]:9/bank", "ETCD://localhost/a/b-c",
		"etcd://u@h/x?password=env:P&ca=/ca&cert=/c&key=/k", "etcd://h/x?insecure=true"} {
		if p, err := logstore.Parse(text); err != nil || !logstore.IsShared(p) || p != text {
			t.Errorf("%s: %+v, %v", text, p, err)
		}
	}
	if p, err := logstore.Parse("/var/lib/gavel"); err != nil || p != "/var/lib/gavel" {
		t.Errorf("%+v, %v", p, err)
	}
	for text, want := range map[string]string{
		"etcd://h": "/NAME", "etcd://h/": "/NAME", "etcd:///bank": "address is empty",
		"etcd://h1,,h2/x": "address is empty", "etcd://h/a//b": "/NAME", "etcd://h/../b": "/NAME",
		"etcd://h/a b": "/NAME", "etcd://u:S@h/x": "?password=env:", "etcd://u@h/x": "password",
		"etcd://h/x?password=env:P": "a user", "etcd://u@h/x?password=S": "env:VARIABLE",
		"etcd://h/x?pasword=1":                 "is not known",
		"etcd://h/x?insecure=S":                "true, false",
		"etcd://h/x?ca=a&ca=b":                 "twice",
		"etcd://h/x?%zz":                       "not valid",
		"mysql://u:S@h/d":                      "not a URL",
		"etcd://http://h/x":                    "an address of etcd",
		"etcd://h:1:2/x":                       "brackets",
		"etcd://h/" + strings.Repeat("x", 300): "at most",
	} {
		_, err := logstore.Parse(strings.ReplaceAll(text, "S", secret))
		if exit.Classify(err).Code != exit.Usage || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), secret) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestConnectionsInPlaintextStayOnThisMachine unless that is said.
func TestConnectionsInPlaintextStayOnThisMachine(t *testing.T) {
	t.Parallel()
	at := "etcd://" + clitest.NonLoopbackAddr(t) + "/bank"
	_, err := logstore.Connect(t.Context(), at, logstore.Options{})
	if e := exit.Classify(err); e.Code != exit.Refused || !strings.Contains(e.Do, "?ca=FILE") {
		t.Errorf("%v", err)
	}
}

func TestConnect(t *testing.T) {
	t.Parallel()
	c := rig.SharedEtcd(t)
	s, err := logstore.Connect(t.Context(), c.URL(rand.Text()), logstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Create(t.Context(), 7, time.Now()); err != nil {
		t.Fatal(err)
	}
	if tip, err := s.Check(t.Context()); err != nil || tip.Log != 7 {
		t.Errorf("%+v, %v", tip, err)
	}
}
