//go:build integration || soak

package testdb

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func TestKeptOwnerOutlastsItsLease(t *testing.T) {
	c := Etcd(t, etcdhost.Config{})
	k := &keeper{address: c.Addresses()[0], key: []byte("/bank/alive")}
	call := func(method string, request object) {
		t.Helper()
		if err := k.call(method, request, &object{}); err != nil {
			t.Fatal(err)
		}
	}
	want := func(exists bool, lease string) {
		t.Helper()
		if s, err := k.read(); err != nil || (s.Revision != "") != exists || s.Lease != lease {
			t.Errorf("the key is %+v, %v; want it there: %t, with lease %q", s, err, exists, lease)
		}
	}
	call("lease/grant", object{"ID": "7", "TTL": "3600"})
	call("kv/put", object{"key": k.key, "value": []byte("owner"), "lease": "7"})
	KeepOwner(t, c, "bank")()
	want(true, "7")

	release := KeepOwner(t, c, "bank")
	call("lease/revoke", object{"ID": "7"})
	want(true, "")
	release()
	want(false, "")
}
