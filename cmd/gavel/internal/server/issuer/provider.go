package issuer

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

const (
	// minFetchInterval is the least time between two requests for keys, however many tokens have a
	// key that is not known, and fetchRetryDelay that after a request which failed.
	minFetchInterval = 5 * time.Second
	fetchRetryDelay  = time.Second
	// fetchTimeout bounds one request with its answer.
	fetchTimeout = 10 * time.Second
	// maxKeyAge is when keys are read again, to drop those that the provider has withdrawn.
	maxKeyAge = 10 * time.Minute
	// maxResponseSize bounds what a provider may send, in bytes.
	maxResponseSize = 1 << 20
	// maxErrorLen bounds the reason why keys could not be read: a provider may answer with a page.
	maxErrorLen = 300
)

// provider reads the keys of one issuer, when they are needed:
//
//	a token has a known key           no request
//	it has another one                one request, but none within minFetchInterval of the last
//	the keys are older than maxKeyAge one request, of Refresh
//
// If a request fails, the keys that are known stay.
type provider struct {
	keySource

	now func() time.Time
	// keys are the newest ones, or nil.
	keys atomic.Pointer[keySet]
	// fetchLock has room for one caller. It also guards the fields below.
	fetchLock chan struct{}
	// lastFetch is when the last request ended, and lastErr is its error.
	lastFetch time.Time
	lastErr   error
}

// keySource has the fields of a [Config] that say where its keys come from.
type keySource struct{ url, ca, serviceAccount string }

// keySet has the keys that a provider had at one time. They are never changed.
type keySet struct {
	all       []jose.JSONWebKey
	fetchedAt time.Time
}

func newProvider(from keySource, now func() time.Time) *provider {
	return &provider{keySource: from, now: now, fetchLock: make(chan struct{}, 1)}
}

// refreshKeys returns the provider's keys, for a caller to whom those that it has seen are of no
// use. It may return the same, if they are as new as they can be.
func (p *provider) refreshKeys(ctx context.Context, seen *keySet) (*keySet, error) {
	select {
	case p.fetchLock <- struct{}{}:
		defer func() { <-p.fetchLock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if current := p.keys.Load(); current != seen {
		return current, nil
	}
	wait := minFetchInterval
	if p.lastErr != nil {
		wait = fetchRetryDelay
	}
	if p.lastFetch.IsZero() || p.now().Sub(p.lastFetch) >= wait {
		p.updateKeys(ctx)
	}
	return p.keys.Load(), p.lastErr
}

// updateKeys reads the keys. The caller holds fetchLock. What it begins is of use to others, so it
// goes on if the caller gives up.
func (p *provider) updateKeys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchTimeout)
	defer cancel()
	all, err := p.fetchKeys(ctx)
	if p.lastFetch, p.lastErr = p.now(), nil; err != nil {
		p.lastErr = errors.New(wire.Cut(fmt.Sprintf("%s: %v", p.url, err), maxErrorLen))
		return
	}
	p.keys.Store(&keySet{all: all, fetchedAt: p.lastFetch})
}

// fetchKeys asks the provider where its keys are, and for the keys.
func (p *provider) fetchKeys(ctx context.Context) ([]jose.JSONWebKey, error) {
	if p.serviceAccount != "" {
		return p.fetchClusterKeys(ctx)
	}
	client, err := newClient(p.ca)
	if err != nil {
		return nil, err
	}
	found, err := oidc.NewProvider(oidc.ClientContext(ctx, client), p.url)
	if err != nil {
		return nil, err
	}
	var discovery struct {
		Keys string `json:"jwks_uri"`
	}
	if err := found.Claims(&discovery); err != nil {
		return nil, err
	}
	return getKeys(ctx, client, discovery.Keys, "")
}

// getKeys reads the usable keys at a URL.
func getKeys(
	ctx context.Context, client *http.Client, url, token string,
) ([]jose.JSONWebKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := getJSON(ctx, client, url, token, &set); err != nil {
		return nil, err
	}
	all := parseSigningKeys(set.Keys)
	if len(all) == 0 {
		return nil, fmt.Errorf("%s has no key that signs tokens", url)
	}
	return all, nil
}

// getJSON decodes the document at a URL. Without a token, the request is anonymous.
func getJSON(ctx context.Context, client *http.Client, url, token string, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answered %s", url, resp.Status)
	}
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
		return fmt.Errorf("read %s: %w", url, err)
	}
	return nil
}

// parseSigningKeys returns the keys that can check signatures. A provider may have others, of kinds
// that nothing here knows.
func parseSigningKeys(raw []json.RawMessage) (all []jose.JSONWebKey) {
	for _, text := range raw {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && (key.Use == "" || key.Use == "sig") {
			all = append(all, key)
		}
	}
	return all
}

// newClient reads the file of authorities each time, so a renewed one counts.
func newClient(ca string) (*http.Client, error) {
	t := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if ca != "" {
		c, err := transport.ClientConfig(transport.TLS{CA: ca})
		if err != nil {
			return nil, err
		}
		c.MinVersion = tls.VersionTLS12 // a provider is no process of gavel
		t.TLSClientConfig = c
	}
	return &http.Client{Transport: secureTransport{t}}, nil
}

// secureTransport refuses requests that others could answer, also after a redirect, and long
// answers.
type secureTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t secureTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := requireHTTPS(r.URL); err != nil {
		return nil, err
	}
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.LimitReader(resp.Body, maxResponseSize), resp.Body}
	return resp, nil
}

// verify returns what a token says if one of the keys has signed it.
func (k *keySet) verify(token *jose.JSONWebSignature) ([]byte, bool) {
	if k == nil {
		return nil, false
	}
	id := token.Signatures[0].Header.KeyID
	for _, key := range k.all {
		if id != "" && key.KeyID != id {
			continue
		}
		if payload, err := token.Verify(&key); err == nil {
			return payload, true
		}
	}
	return nil, false
}
