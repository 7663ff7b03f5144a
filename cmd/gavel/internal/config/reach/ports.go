package reach

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// A coordinator sends PortsHeader in its responses to PortsPath and to gRPC health checks.
const (
	// PortsHeader has the value of [FormatPorts].
	PortsHeader = "gavel-ports"
	// PortsPath needs no credentials.
	PortsPath = "/livez"
)

// FormatPorts describes a coordinator's listeners, as in ":7440 127.0.0.1:7441". Anonymous clients
// can read the result, so it has only loopback hosts.
func FormatPorts(grpcAddr, httpAddr string) string {
	addrs := []string{grpcAddr, httpAddr}
	for i, addr := range addrs {
		if !transport.Loopback(addr) {
			addrs[i] = ":" + portOf(addr)
		}
	}
	return strings.Join(addrs, " ")
}

// portsAnswer is the result of asking a coordinator at one address for its other address.
type portsAnswer struct {
	otherAddr string
	err       error
	// isRunning is set if a process accepted the connection, and responded or closed it in time.
	isRunning bool
	// isLocal is set if the connection stayed on this machine.
	isLocal bool
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

func askPorts(ctx context.Context, creds Credentials, over protocol, addr string) portsAnswer {
	var isConnected, isLocal atomic.Bool
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, network, addr)
		if err == nil {
			from, to := conn.LocalAddr().String(), conn.RemoteAddr().String()
			isLocal.Store(transport.Loopback(to) || hostOf(from) == hostOf(to))
			isConnected.Store(true)
		}
		return conn, err
	}
	read := readGRPCHeader
	if over == overHTTP {
		read = readHTTPHeader
	}
	header, err := read(ctx, creds, addr, dial)
	a := portsAnswer{err: err, isLocal: isLocal.Load(),
		isRunning: isConnected.Load() && !errors.Is(err, context.DeadlineExceeded)}
	if err == nil {
		a.otherAddr, a.err = parsePorts(header, over, addr, a.isLocal)
	} else if a.isRunning {
		a.err = cmp.Or(findTLSMismatch(ctx, creds, addr), err)
	}
	return a
}

// parsePorts returns the other address of the coordinator that sent header from addr.
func parsePorts(header string, over protocol, addr string, isLocal bool) (string, error) {
	listeners := strings.Fields(header)
	if len(listeners) < 2 || portOf(listeners[over.other()]) == "" {
		return "", errors.New("the server is not a coordinator")
	}
	if portOf(listeners[over]) != portOf(addr) {
		return "", errors.New("the coordinator is behind a proxy or a port mapping")
	}
	other := listeners[over.other()]
	if isLocal && transport.Loopback(other) && hostOf(other) != hostOf(listeners[over]) {
		return other, nil
	}
	return net.JoinHostPort(hostOf(addr), portOf(other)), nil
}

func readGRPCHeader(
	ctx context.Context, creds Credentials, addr string, dial dialFunc,
) (string, error) {
	security, err := transport.Client(creds.TLS, addr, creds.Insecure)
	if err != nil {
		return "", err
	}
	conn, err := grpc.NewClient(transport.Endpoint(addr), append(transport.DialOptions(security),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return dial(ctx, "tcp", addr)
		}))...)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	var header metadata.MD
	_, err = grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{},
		grpc.Header(&header))
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
		return strings.Join(header.Get(PortsHeader), " "), nil
	case codes.DeadlineExceeded:
		return "", context.DeadlineExceeded
	default:
		return "", errors.New(transport.Reason(s.Message()))
	}
}

func readHTTPHeader(
	ctx context.Context, creds Credentials, addr string, dial dialFunc,
) (string, error) {
	t, baseURL, err := creds.HTTPTransport(addr)
	if err != nil {
		return "", err
	}
	t.DialContext, t.DisableKeepAlives = dial, true
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL+PortsPath, nil)
	if err != nil {
		return "", err
	}
	resp, err := t.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", errors.New(resp.Status)
	}
	return resp.Header.Get(PortsHeader), nil
}

// HTTPTransport returns the transport and the base URL for a coordinator's HTTP address.
func (c Credentials) HTTPTransport(addr string) (*http.Transport, string, error) {
	if c.TLS.IsZero() {
		return &http.Transport{}, "http://" + addr, transport.CheckPlaintext(addr, c.Insecure)
	}
	config, err := transport.ClientConfig(c.TLS)
	return &http.Transport{TLSClientConfig: config}, "https://" + addr, err
}
