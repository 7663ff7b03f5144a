//go:build integration || soak

package system

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

func TestEtcdPasswordIsReadAgain(t *testing.T) {
	t.Parallel()
	etcd := testdb.Etcd(t, etcdhost.Config{})
	connect := func(user, password string) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{Endpoints: etcd.Addresses(), Username: user,
			Password: password, Logger: zap.NewNop()})
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	check := func(_ any, err error) {
		t.Helper()
		must(t, err)
	}
	admin := connect("", "")
	for _, user := range []string{"root", "ann"} {
		check(admin.UserAdd(t.Context(), user, "old"))
		check(admin.UserGrantRole(t.Context(), user, "root"))
	}
	check(admin.AuthEnable(t.Context()))
	path := writeFile(t, filepath.Join(t.TempDir(), "password"), "old")
	at, err := logstore.Parse(strings.Replace(etcd.URL("bank"), "://", "://ann@", 1) +
		"?password=file:" + path)
	must(t, err)
	s, err := logstore.Connect(t.Context(), at, logstore.Options{})
	must(t, err)
	defer s.Close()
	must(t, s.Create(t.Context(), 0xa, time.Now()))

	// This also ends the user's tokens.
	check(connect("root", "old").UserChangePassword(t.Context(), "ann", "new"))
	writeFile(t, path, "new")
	check(s.Tip(t.Context()))
}
