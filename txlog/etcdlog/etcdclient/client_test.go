//go:build integration || soak

package etcdclient_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog/etcdclient"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func dial(t *testing.T, cfg clientv3.Config) etcdlog.Store {
	t.Helper()
	cfg.Logger = zap.NewNop()
	etcd, err := etcdclient.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = etcd.Close() })
	return etcd.Store("/bank")
}

func TestReplicasTakeTurns(t *testing.T) {
	store := dial(t, clientv3.Config{Endpoints: testdb.Etcd(t, etcdhost.Config{}).Addresses()})
	cfg := coordinator.Config{Logger: slog.New(slog.DiscardHandler)}
	if _, err := takeOver(t.Context(), store, cfg); !errors.Is(err, txlog.ErrNotALog) {
		t.Fatalf("without a log: %v", err)
	}
	if err := store.Create(t.Context(), 0xabc, time.Now()); err != nil {
		t.Fatal(err)
	}
	for turn := 1; turn <= 2; turn++ {
		c, err := takeOver(t.Context(), store, cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil || int(c.Epoch()) != turn {
			t.Errorf("turn %d has epoch %d: %v", turn, c.Epoch(), err)
		}
	}
}

// An etcd that denies its status is asked for its metrics, with or without TLS like its calls.
func TestMetricsAreReadAtEveryKindOfEndpoint(t *testing.T) {
	plain := testdb.Etcd(t, etcdhost.Config{}).Addresses()[0]
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: plain})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	web := httptest.NewTLSServer(proxy)
	defer web.Close()
	trust := &tls.Config{RootCAs: web.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
	deny := grpc.WithChainUnaryInterceptor(func(context.Context, string, any, any,
		*grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return rpctypes.ErrGRPCPermissionDenied
	})
	for endpoint, settings := range map[string]*tls.Config{
		plain: nil, "http://" + plain: trust, web.URL: trust, web.Listener.Addr().String(): trust,
	} {
		store := dial(t, clientv3.Config{Endpoints: []string{endpoint}, TLS: settings,
			DialOptions: []grpc.DialOption{deny}})
		if version, err := store.KV.Version(t.Context()); err != nil || version == "" {
			t.Errorf("%s: version %q: %v", endpoint, version, err)
		}
	}
}

func TestDialRejectsBadConfig(t *testing.T) {
	for name, cfg := range map[string]clientv3.Config{
		"no endpoints": {},
		"auto sync":    {AutoSyncInterval: time.Minute},
	} {
		if _, err := etcdclient.Dial(cfg); err == nil ||
			cfg.AutoSyncInterval != 0 && !strings.Contains(err.Error(), "AutoSyncInterval") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
