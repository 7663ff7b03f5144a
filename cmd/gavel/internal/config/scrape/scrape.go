// Package scrape reads what the coordinators of a log show over HTTP: their metrics above all.
//
// Only the coordinator that owns the log knows its transactions, so of several it is the one that
// is read.
package scrape

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// defaultPort is that of a coordinator's HTTP address by default.
const defaultPort = "7441"

// Coordinators are the HTTP addresses at which a command asks.
type Coordinators struct {
	target    reach.Target
	httpAddrs string
	timeout   time.Duration
}

// AddFlags adds --http, --timeout, and the flags of [reach.Target].
func (c *Coordinators) AddFlags(fs *pflag.FlagSet, getenv func(string) string) {
	fs.StringVar(&c.httpAddrs, "http", "", "HTTP `ADDR` of the coordinator, or a comma-separated "+
		"list (default from --config, or port "+defaultPort+" of the hosts of "+
		"--coordinator)")
	input.DurationVar(fs, &c.timeout, "timeout", 5*time.Second, "timeout for each request")
	c.target.AddFlags(fs, getenv)
}

// ForTarget are the coordinators of a command that also asks over gRPC. http may be empty.
func ForTarget(target reach.Target, http string, timeout time.Duration) *Coordinators {
	return &Coordinators{target: target, httpAddrs: http, timeout: timeout}
}

// File is the settings file that --config names, or empty.
func (c *Coordinators) File() string { return c.target.File.Path }

// LoadSettings are those of the file that --config names, or the defaults.
func (c *Coordinators) LoadSettings() (settings.Coordinator, error) {
	set, err := c.target.File.Load()
	return set.Coordinator, err
}

// resolveAddrs returns the HTTP addresses: those of the flags, else that of the settings file, else
// those of the environment.
func (c *Coordinators) resolveAddrs() ([]string, reach.Origin, error) {
	if c.httpAddrs != "" {
		all, err := parseAddrs("--http", c.httpAddrs, "")
		return all, reach.FromFlag, err
	}
	set, err := c.target.File.Load()
	if err != nil {
		return nil, "", err
	}
	// GAVEL_ADDR may be wrong where it does not count.
	hosts, origin, err := c.target.Address()
	if origin == reach.FromFile || set.HasHTTP && origin != reach.FromFlag {
		all, err := parseAddrs(c.File(), reach.DialAddr(set.HTTP), "")
		return all, reach.FromFile, err
	}
	if err != nil {
		return nil, "", err
	}
	_, port, _ := net.SplitHostPort(set.HTTP)
	all, err := parseAddrs(string(origin), hosts, cmp.Or(port, defaultPort))
	return all, origin, err
}

// parseAddrs reads a list of addresses. A port that is not empty replaces theirs.
func parseAddrs(source, text, port string) ([]string, error) {
	all, err := transport.Coordinators(strings.ReplaceAll(text, "http://", ""))
	if err != nil {
		return nil, exit.Usagef("For example: --http 127.0.0.1:"+defaultPort, "%s: %v", source, err)
	}
	for i, addr := range all {
		host, given, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, exit.Usagef("Give --http HOST:PORT.", "%s: %v", source, err)
		}
		if given == transport.CoordinatorPort {
			given = defaultPort // That is the port for gRPC, which does not speak HTTP.
		}
		all[i] = net.JoinHostPort(host, cmp.Or(port, given))
	}
	return all, nil
}

// Client reads from one coordinator.
type Client struct {
	// Addr is its HTTP address.
	Addr string
	// Metrics are those that it showed when it was first asked, and Err is why it showed none.
	Metrics Metrics
	Err     error

	baseURL string
	http    *http.Client
	token   func() (string, error)
}

// ScrapeAll asks each coordinator for its metrics, and returns them in the order of the addresses.
// All must be closed.
func (c *Coordinators) ScrapeAll(ctx context.Context) ([]*Client, error) {
	addrs, origin, err := c.resolveAddrs()
	if err != nil {
		return nil, err
	}
	creds, err := c.target.Credentials(origin)
	if err != nil {
		return nil, err
	}
	all := make([]*Client, len(addrs))
	for i, addr := range addrs {
		if all[i], err = c.newClient(addr, creds); err != nil {
			return nil, err
		}
	}
	var wg sync.WaitGroup
	for _, one := range all {
		wg.Go(func() { one.Metrics, one.Err = one.Scrape(ctx) })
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
		return nil, &exit.Error{Code: exit.Unreachable,
			What: "no coordinator decides transactions: " + strings.Join(why, "; "),
			Data: "Decisions are safe in the log. Prepared branches keep their locks until a " +
				"coordinator runs.",
			Do: "Check the address (--http), and that the coordinator is running."}
	}
	return owner, nil
}

func (c *Coordinators) newClient(addr string, creds reach.Credentials) (*Client, error) {
	t := &http.Transport{}
	client := &Client{Addr: addr, baseURL: "http://" + addr, token: creds.Token,
		http: &http.Client{Transport: t, Timeout: c.timeout}}
	if creds.TLS.IsZero() {
		return client, transport.CheckPlaintext(addr, creds.Insecure)
	}
	config, err := transport.ClientConfig(creds.TLS)
	if err != nil {
		return nil, err
	}
	t.TLSClientConfig, client.baseURL = config, "https://"+addr
	return client, nil
}

// Close ends the connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Do sends a request to a path, and returns the body of the answer.
func (c *Client) Do(ctx context.Context, method, path, body string) ([]byte, error) {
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
