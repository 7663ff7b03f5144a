package etcdkv

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

const (
	// maxMetricsBytes bounds the page of a member, in bytes. It has about 150 kB.
	maxMetricsBytes = 16 << 20
	// quotaCacheTTL is for how long a quota is not read again. It changes only with a restart.
	quotaCacheTTL = 10 * time.Second
)

// errNoMetrics means that a member does not serve its metrics where it serves clients, as with
// --listen-client-http-urls.
var errNoMetrics = errors.New("no metrics at the address for clients")

// metricsReader reads /metrics of members for the facts that their status lacks. The page needs no
// login.
type metricsReader struct {
	loadTLS func() (*tls.Config, error)
	// quotas has a cachedQuota for each address that was asked.
	quotas sync.Map
}

type cachedQuota struct {
	bytes  int64
	readAt time.Time
}

// readQuota returns the quota of a member, else the last one that was read, else 0.
func (r *metricsReader) readQuota(ctx context.Context, address string) int64 {
	stored, _ := r.quotas.Load(address)
	cached, _ := stored.(cachedQuota)
	if time.Since(cached.readAt) < quotaCacheTTL {
		return cached.bytes
	}
	if m, err := r.readMember(ctx, address); err == nil {
		cached = cachedQuota{m.Quota, time.Now()}
		r.quotas.Store(address, cached)
	}
	return cached.bytes
}

// readMember returns what the metrics tell of a member. The error wraps errNoMetrics unless ctx has
// ended.
func (r *metricsReader) readMember(ctx context.Context, address string) (Member, error) {
	m, err := r.fetchMember(ctx, address)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: %w", errNoMetrics, err)
	}
	return m, err
}

func (r *metricsReader) fetchMember(ctx context.Context, address string) (_ Member, err error) {
	// A transport follows no redirect, and this one uses no proxy.
	transport, scheme := &http.Transport{DisableKeepAlives: true, DisableCompression: true}, "http"
	if r.loadTLS != nil {
		scheme = "https"
		if transport.TLSClientConfig, err = r.loadTLS(); err != nil {
			return Member{}, err
		}
	}
	host := strings.TrimPrefix(strings.TrimPrefix(address, "http://"), "https://")
	url := scheme + "://" + host + "/metrics"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return Member{}, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return Member{}, fmt.Errorf("get %s: %w", url, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return Member{}, fmt.Errorf("get %s: %s", url, resp.Status)
	}
	return parseMember(io.LimitReader(resp.Body, maxMetricsBytes))
}

func parseMember(page io.Reader) (m Member, err error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(page)
	if err != nil {
		return Member{}, err
	}
	gauge := func(name string) int64 {
		if found := families[name].GetMetric(); len(found) > 0 {
			return int64(found[0].GetGauge().GetValue())
		}
		err = fmt.Errorf("metric %s is missing", name)
		return 0
	}
	m.Size = gauge("etcd_mvcc_db_total_size_in_bytes")
	m.InUse = gauge("etcd_mvcc_db_total_size_in_use_in_bytes")
	m.Quota = cmp.Or(gauge("etcd_server_quota_backend_bytes"), defaultQuota)
	m.Leader = gauge("etcd_server_is_leader") == 1
	for _, metric := range families["etcd_server_version"].GetMetric() {
		for _, label := range metric.GetLabel() {
			if label.GetName() == "server_version" {
				m.Version = label.GetValue()
			}
		}
	}
	if err != nil {
		return Member{}, err
	}
	return m, nil
}
