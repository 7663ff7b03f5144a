//go:build integration || soak

package etcdkv_test

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// quota is small enough to be reached in a moment.
const quota = 16 << 20

// member is an etcd of one member.
type member struct {
	*etcdhost.Member
	client string
}

// start runs etcd until the test ends.
func start(t *testing.T, cfg etcdhost.Config) *member {
	t.Helper()
	m := testdb.Etcd(t, cfg).Members[0]
	return &member{m, "http://" + m.Address}
}

// connect is a client that is closed with the test.
func (m *member) connect(t *testing.T) etcdkv.KV {
	t.Helper()
	kv, err := etcdkv.Dial(clientv3.Config{Endpoints: []string{m.client},
		Logger: zap.NewNop()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kv.Client.Close() })
	return kv
}
