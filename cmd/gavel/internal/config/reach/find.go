package reach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// protocol selects one of the two addresses of a coordinator.
type protocol int

const (
	overGRPC protocol = iota
	overHTTP
)

// defaultHTTPPort is the default port of a coordinator's HTTP address.
const defaultHTTPPort = "7441"

func (p protocol) other() protocol { return overHTTP - p }

// Endpoint is the address of one coordinator.
type Endpoint struct {
	Addr string
	// Err is why the address was not found. Addr is then the address that the user named.
	Err error
	// isInferred is set if the coordinator has responded at its other address. A port mapping can
	// still make Addr wrong.
	isInferred bool
}

// FindHTTP returns the HTTP addresses of the coordinators. timeout limits each request.
func (t *Target) FindHTTP(ctx context.Context, timeout time.Duration) ([]Endpoint, Origin, error) {
	addrs, origin, err := t.namedHTTP()
	if err != nil {
		return nil, origin, err
	}
	if addrs != nil {
		return listEndpoints(addrs), origin, nil
	}
	named, origin, err := t.Address()
	if err != nil {
		return nil, origin, err
	}
	set, err := t.File.Load()
	if err != nil || !t.namesGRPC(set) {
		return []Endpoint{{Addr: set.HTTP}}, origin, err
	}
	var lookups []lookup
	for addr := range strings.SplitSeq(named, ",") {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, origin, exit.Usagef("Give --http HOST:PORT.", "%s: %v", origin, err)
		}
		l := lookup{named: addr, over: overGRPC}
		if origin == FromFile {
			l.expected = set.HTTP
		} else if set.HasHTTP || port == transport.CoordinatorPort {
			l.expected = net.JoinHostPort(host, portOf(set.HTTP))
		}
		lookups = append(lookups, l)
	}
	found, err := t.resolveAll(ctx, origin, timeout, lookups...)
	isUnknown := func(e Endpoint) bool { return errors.Is(e.Err, errUnknownHTTP) }
	if addrs := t.readURLEnv(); origin == FromEnv && addrs != nil &&
		slices.ContainsFunc(found, isUnknown) {
		return listEndpoints(addrs), origin, nil
	}
	return found, origin, err
}

func listEndpoints(addrs []string) []Endpoint {
	found := make([]Endpoint, len(addrs))
	for i, addr := range addrs {
		found[i].Addr = addr
	}
	return found
}

// FindOwnerHTTP returns the HTTP address of the owner of the settings file's shared log, or "" if
// the log has no owner.
func (t *Target) FindOwnerHTTP(ctx context.Context, timeout time.Duration) (Endpoint, error) {
	set, err := t.File.Load()
	if err != nil {
		return Endpoint{}, err
	}
	owner, err := t.ReadOwner(ctx)
	if owner == "" {
		return Endpoint{}, err
	}
	found, err := t.resolveAll(ctx, FromFile, timeout, lookup{named: owner, over: overGRPC,
		expected: net.JoinHostPort(hostOf(owner), portOf(set.HTTP))})
	if err != nil {
		return Endpoint{}, err
	}
	return found[0], nil
}

// findGRPC returns the gRPC addresses of the coordinators, separated by commas.
func (t *Target) findGRPC(ctx context.Context, timeout time.Duration) (string, Origin, error) {
	set, err := t.File.Load()
	if err != nil {
		return "", FromFile, err
	}
	stated, origin, err := t.Address()
	if err != nil || t.addr != "" ||
		t.httpAddrs == "" && !t.usesURLEnv() && (t.namesGRPC(set) || !set.HasHTTP) {
		return stated, origin, err
	}
	named, httpOrigin, err := t.namedHTTP()
	if err != nil {
		return "", httpOrigin, err
	}
	lookups := make([]lookup, len(named))
	for i, addr := range named {
		lookups[i] = lookup{named: addr, over: overHTTP}
		if t.namesGRPC(set) || httpOrigin == FromFile {
			lookups[i].expected = stated
		} else if portOf(addr) == defaultHTTPPort {
			lookups[i].expected = net.JoinHostPort(hostOf(addr), transport.CoordinatorPort)
		}
	}
	found, err := t.resolveAll(ctx, httpOrigin, timeout, lookups...)
	if err != nil {
		return "", httpOrigin, err
	}
	addrs, err := joinEndpoints(found)
	return addrs, httpOrigin, err
}

// joinEndpoints lists the addresses that were found. It fails if there are none.
func joinEndpoints(found []Endpoint) (string, error) {
	var addrs, reasons []string
	for _, e := range found {
		if e.Err != nil {
			reasons = append(reasons, fmt.Sprintf("%s: %v", e.Addr, e.Err))
		} else if !slices.Contains(addrs, e.Addr) {
			addrs = append(addrs, e.Addr)
		}
	}
	if addrs == nil {
		return "", &exit.Error{Code: exit.Unreachable, Data: "This command changed nothing.",
			What: "no coordinator was found: " + strings.Join(reasons, "; "),
			Do:   "Check the address (--http or --config), and that the coordinator is running."}
	}
	return strings.Join(addrs, ","), nil
}

// namedHTTP returns the addresses of --http, GAVEL_URL, or the settings file unless --coordinator
// overrides the file. It returns nil if there are none.
func (t *Target) namedHTTP() ([]string, Origin, error) {
	if t.httpAddrs != "" {
		addrs, err := t.parseURLs("--http", t.httpAddrs)
		return addrs, FromFlag, err
	}
	if t.usesURLEnv() {
		return t.readURLEnv(), FromEnv, nil
	}
	set, err := t.File.Load()
	if err != nil || !set.HasHTTP || t.addr != "" {
		return nil, FromFile, err
	}
	addrs, err := parseHTTPAddrs(t.File.Path, DialAddr(set.HTTP))
	return addrs, FromFile, err
}

// usesURLEnv reports whether GAVEL_URL is the only source of an address, apart from --http.
func (t *Target) usesURLEnv() bool {
	return t.addr == "" && t.File.Path == "" && t.getenv(AddrEnv) == "" && t.readURLEnv() != nil
}

// readURLEnv returns the addresses of GAVEL_URL, or nil. The variable belongs to applications, so a
// value that a command cannot use is no error.
func (t *Target) readURLEnv() []string {
	if t.getenv(urlEnv) == "" {
		return nil
	}
	addrs, err := t.parseURLs(urlEnv, t.getenv(urlEnv))
	creds, credsErr := t.Credentials(FromEnv)
	if err != nil || credsErr != nil || slices.ContainsFunc(addrs, func(addr string) bool {
		_, _, err := creds.HTTPTransport(addr)
		return err != nil
	}) {
		return nil
	}
	return addrs
}

// parseURLs refuses https:// without TLS files, because the command would send plaintext.
func (t *Target) parseURLs(source, text string) ([]string, error) {
	if strings.Contains(text, "https://") {
		if creds, err := t.Credentials(FromFlag); err != nil || creds.TLS.IsZero() {
			return nil, cmp.Or[error](err, exit.Usagef("Give --tls DIR, --config or "+TLSEnv+".",
				"%s: https:// needs the certificate of the coordinator's authority", source))
		}
	}
	addrs := strings.Split(text, ",")
	for i, addr := range addrs {
		addr, isHTTPS := strings.CutPrefix(strings.Trim(addr, " /"), "https://")
		if addrs[i] = addr; isHTTPS && portOf(addr) == "" {
			addrs[i] += ":443"
		}
	}
	return parseHTTPAddrs(source, strings.Join(addrs, ","))
}

func parseHTTPAddrs(source, text string) ([]string, error) {
	addrs, err := transport.Coordinators(strings.ReplaceAll(text, "http://", ""))
	if err != nil {
		return nil, exit.Usagef("For example: --http 127.0.0.1:"+defaultHTTPPort, "%s: %v", source,
			err)
	}
	for i, addr := range addrs {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, exit.Usagef("Give --http HOST:PORT.", "%s: %v", source, err)
		}
		if port == transport.CoordinatorPort { // The parser adds this port to a bare host.
			addrs[i] = net.JoinHostPort(host, defaultHTTPPort)
		}
	}
	return addrs, nil
}

// lookup finds the second address of a coordinator from the address that the user named.
type lookup struct {
	named string
	over  protocol
	// expected is the second address according to the settings, or according to the default if
	// named has the default port. It is empty otherwise. It is used only if the coordinator cannot
	// be asked: it requires a client certificate, or is behind a firewall.
	expected string
}

func (t *Target) resolveAll(
	ctx context.Context, origin Origin, timeout time.Duration, lookups ...lookup,
) ([]Endpoint, error) {
	creds, err := t.Credentials(origin)
	if err != nil {
		return nil, err
	}
	for _, l := range lookups {
		if _, err := transport.Client(creds.TLS, l.named, creds.Insecure); err != nil {
			return nil, err
		}
	}
	ask := func(over protocol, addr string) portsAnswer {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return t.askPorts(ctx, creds, over, addr)
	}
	found := make([]Endpoint, len(lookups))
	var wg sync.WaitGroup
	for i, l := range lookups {
		wg.Go(func() { found[i] = l.resolve(ask) })
	}
	wg.Wait()
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, ctx.Err()
	}
	return found, nil
}

func (l lookup) resolve(ask func(protocol, string) portsAnswer) Endpoint {
	wanted := l.over.other()
	answer := ask(l.over, l.named)
	switch {
	case answer.err == nil:
		return Endpoint{Addr: answer.otherAddr, isInferred: true}
	case IsMismatch(answer.err):
		return Endpoint{Addr: l.named, Err: answer.err}
	case l.expected == "":
	case answer.isRunning && answer.isLocal, !transport.Loopback(l.expected):
		// The process at the expected address may reveal that it is another coordinator.
		back := ask(wanted, l.expected)
		isReachable := answer.isRunning || back.isRunning
		if isReachable && (back.err != nil || portOf(back.otherAddr) == portOf(l.named)) {
			return Endpoint{Addr: l.expected}
		}
	}
	if !answer.isRunning {
		return Endpoint{Addr: l.named, Err: answer.err}
	}
	if ask(wanted, l.named).err == nil {
		return Endpoint{Addr: l.named,
			Err: [...]error{overGRPC: errGRPCAddr, overHTTP: errHTTPAddr}[wanted]}
	}
	unknown := [...]error{overGRPC: errUnknownGRPC, overHTTP: errUnknownHTTP}[wanted]
	return Endpoint{Addr: l.named, Err: fmt.Errorf("%w: %w", unknown, answer.err)}
}

// hostOf returns the host of HOST:PORT, or "" for any other text.
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// portOf returns the port of HOST:PORT, or "" for any other text.
func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
