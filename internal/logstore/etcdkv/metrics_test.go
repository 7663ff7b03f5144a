//go:build integration || soak

package etcdkv_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// connectWithPage is a client that gets no status, and whose HTTPS requests go to page.
func (m *member) connectWithPage(t *testing.T, page http.Handler) etcdkv.KV {
	t.Helper()
	web := httptest.NewTLSServer(page)
	t.Cleanup(web.Close)
	kv, err := etcdkv.Dial(clientv3.Config{
		Endpoints: []string{"http://" + web.Listener.Addr().String()},
		Logger:    zap.NewNop(), DialOptions: []grpc.DialOption{
			grpc.WithChainUnaryInterceptor((&calls{deniesStatus: true}).intercept),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "tcp", m.Address)
			})}},
		func() (*tls.Config, error) {
			return web.Client().Transport.(*http.Transport).TLSClientConfig.Clone(), nil
		})
	must(t)(kv, err)
	t.Cleanup(func() { _ = kv.Client.Close() })
	return kv
}

// checkMetrics reads them with TLS. Without them and the status, the error names the cause.
func checkMetrics(t *testing.T, m *member) {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: m.Address})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	wantQuota(t, m.connectWithPage(t, proxy), 2<<30)
	for name, page := range map[string]http.HandlerFunc{
		"missing": http.NotFound,
		"empty":   func(http.ResponseWriter, *http.Request) {},
		"other":   func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<p>") },
	} {
		_, err := etcdlog.Store{KV: m.connectWithPage(t, page), Prefix: "/none"}.Check(t.Context())
		if !errors.Is(err, etcdlog.ErrNoStatus) {
			t.Errorf("%s page: %v", name, err)
		}
	}
}

func TestLoginWithoutAnswerIsUnreachable(t *testing.T) {
	silent, err := net.Listen("tcp4", "127.0.0.1:0")
	must(t)(silent, err)
	defer silent.Close()
	_, err = etcdkv.Dial(clientv3.Config{Endpoints: []string{silent.Addr().String()},
		Username: "ann", Password: "secret", DialTimeout: time.Millisecond,
		Logger: zap.NewNop()}, nil)
	if !errors.Is(err, etcdlog.ErrUnreachable) {
		t.Error(err)
	}
}
