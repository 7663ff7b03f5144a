// Package scrape reads what the coordinators of a log show over HTTP: their metrics above all.
//
// Only the coordinator that owns the log knows its transactions, so of several it is the one that
// is read.
package scrape

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
)

// Coordinators are the HTTP addresses at which a command asks.
type Coordinators struct {
	target  reach.Coordinator
	timeout time.Duration
}

// AddFlags adds --timeout and the flags of [reach.Coordinator].
func (c *Coordinators) AddFlags(fs *pflag.FlagSet, getenv func(string) string) {
	input.DurationVar(fs, &c.timeout, "timeout", 5*time.Second, "timeout for each request")
	c.target.AddFlags(fs, getenv)
}

// ForTarget are the coordinators of a command that also asks over gRPC.
func ForTarget(target reach.Coordinator, timeout time.Duration) *Coordinators {
	return &Coordinators{target: target, timeout: timeout}
}

// File is the settings file that --config names, or empty.
func (c *Coordinators) File() string { return c.target.File.Path }

// LoadSettings are those of the file that --config names, or the defaults.
func (c *Coordinators) LoadSettings() (settings.Coordinator, error) {
	set, err := c.target.File.Load()
	return set.Coordinator, err
}

// Client reads from one coordinator.
type Client struct {
	// Addr is its HTTP address, or its gRPC address if the HTTP address was not found.
	Addr string
	// Metrics are those that it showed when it was first asked, and Err is why it showed none.
	Metrics Metrics
	Err     error

	baseURL string
	http    *http.Client
	token   func() (string, error)
	// replica replaces baseURL with --replicas.
	replica *grpc.ClientConn
}

// ScrapeAll asks each coordinator for its metrics, and returns them in the order of the addresses.
// All must be closed.
func (c *Coordinators) ScrapeAll(ctx context.Context) ([]*Client, error) {
	if c.target.AsksReplicas() {
		return c.scrapeReplicas(ctx)
	}
	found, origin, err := c.target.FindHTTP(ctx, c.timeout)
	if err != nil {
		return nil, err
	}
	creds, err := c.target.Credentials(origin)
	if err != nil {
		return nil, err
	}
	all := make([]*Client, len(found))
	for i, endpoint := range found {
		if all[i], err = c.newClient(endpoint, creds); err != nil {
			return nil, err
		}
	}
	var wg sync.WaitGroup
	for i, one := range all {
		if one.Err != nil {
			continue
		}
		wg.Go(func() {
			if one.loadMetrics(ctx); one.Err != nil {
				ctx, cancel := context.WithTimeout(ctx, c.timeout)
				defer cancel()
				one.Err = c.target.ExplainHTTPError(ctx, creds, found[i], one.Err)
			}
		})
	}
	wg.Wait()
	if origin == reach.FromFile && c.target.HasSharedLog() {
		all = c.appendOwner(ctx, all, creds)
	}
	return all, nil
}

// FindOwner finds the coordinator that owns the log. The client must be closed.
func (c *Coordinators) FindOwner(ctx context.Context) (owner *Client, err error) {
	all, err := c.ScrapeAll(ctx)
	if err != nil {
		return nil, err
	}
	var why []string
	for _, one := range all {
		switch {
		case one.Err != nil:
			why = append(why, fmt.Sprintf("%s: %v", one.Addr, one.Err))
		case !one.isOwner():
			why = append(why, one.Addr+": "+one.describeIdle())
		case owner == nil:
			owner = one
			continue
		}
		one.Close()
	}
	if owner == nil {
		if err := explainMismatches(all); err != nil {
			return nil, err
		}
		return nil, &exit.Error{Code: exit.Unreachable,
			What: "no coordinator decides transactions: " + strings.Join(why, "; "),
			Data: "Decisions are safe in the log. Prepared branches keep their locks until a " +
				"coordinator runs.",
			Do: "Check the address (--coordinator, --http or --config), and that the " +
				"coordinator is running."}
	}
	return owner, nil
}

// explainMismatches returns an error if any address is wrong or unknown. The coordinator behind
// that address may own the log, so the silence of the others does not show an outage.
func explainMismatches(all []*Client) error {
	var why []string
	var cause error
	for _, one := range all {
		if reach.IsMismatch(one.Err) {
			why, cause = append(why, fmt.Sprintf("%s: %v", one.Addr, one.Err)), one.Err
		}
	}
	if cause == nil {
		return nil
	}
	return &exit.Error{Code: exit.Unreachable, Err: cause, What: strings.Join(why, "\n"),
		Data: "The coordinator was not asked, and may be healthy."}
}

func (c *Coordinators) newClient(at reach.Endpoint, creds reach.Credentials) (*Client, error) {
	t, baseURL, err := creds.HTTPTransport(at.Addr)
	if err != nil {
		return nil, err
	}
	return &Client{Addr: at.Addr, Err: at.Err, baseURL: baseURL, token: creds.Token,
		http: &http.Client{Transport: t, Timeout: c.timeout}}, nil
}

func (c *Client) loadMetrics(ctx context.Context) {
	if c.Err == nil {
		c.Metrics, c.Err = c.Scrape(ctx)
	}
}

// Close ends the connections.
func (c *Client) Close() {
	c.http.CloseIdleConnections()
	if c.replica != nil {
		c.replica.Close()
	}
}

// Do sends a request to a path, and returns the body of the answer.
func (c *Client) Do(ctx context.Context, method, path, body string) ([]byte, error) {
	if c.replica != nil {
		return c.readFromReplica(ctx, path, body)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.baseURL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if c.token != nil {
		token, err := c.token()
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(text)))
	}
	return text, err
}

// Scrape reads the metrics.
func (c *Client) Scrape(ctx context.Context) (Metrics, error) {
	text, err := c.Do(ctx, http.MethodGet, "/metrics", "")
	if err != nil {
		return nil, err
	}
	return Parse(string(text))
}
