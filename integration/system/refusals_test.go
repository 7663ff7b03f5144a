//go:build integration || soak

package system

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// tlsServer is a server that knows its clients by their certificates.
type tlsServer struct {
	*process
	authority *authority
	// method is one of gRPC that the client shop may call, with an empty request.
	method string
	// page is one that a client without a certificate may not see. A coordinator is asked for the
	// method instead.
	page string
}

// tlsServerKinds start each kind of server, with more flags.
func tlsServerKinds() map[string]func(*testing.T, ...string) *tlsServer {
	return map[string]func(*testing.T, ...string) *tlsServer{
		"coordinator": startTLSCoordinator, "participant": startTLSSidecar}
}

// crowded is how many transactions the client crowd may run at a time.
const crowded = 20

const principals = `principals:
  shop: {role: client, resources: ["*"]}
  rival: {role: client, resources: ["*"]}
  crowd: {role: client, resources: ["*"], transactions: %d}
  reader: {role: viewer}
  boss: {role: operator}
`

// startTLSCoordinator starts a coordinator.
func startTLSCoordinator(t *testing.T, more ...string) *tlsServer {
	t.Helper()
	f := &tlsServer{authority: newAuthority(t), method: beginPath}
	access := writeFile(t, filepath.Join(t.TempDir(), "access"), fmt.Sprintf(principals, crowded))
	args := append([]string{"coordinator", "--data", testdb.Log(t), "--access", access,
		"--drain", "10ms"},
		formatTLSFlags(f.authority.issue(t, "server"))...)
	f.process = startServer(t, false, nil, append(args, more...)...)
	return f
}

// startTLSSidecar starts a participant that knows its coordinator and its clients by name.
func startTLSSidecar(t *testing.T, more ...string) *tlsServer {
	t.Helper()
	f := &tlsServer{authority: newAuthority(t), method: "/gavel.v1.KvService/Get",
		page: "/debug/pprof/goroutine"}
	args := append([]string{"participant", "--name", "stock", "--kv", t.TempDir(), "--drain",
		"10ms", "--coordinator-name", "boss", "--client-name", "shop"},
		formatTLSFlags(f.authority.issue(t, "server"))...)
	f.process = startServer(t, false, nil, append(args, more...)...)
	return f
}

// tlsClient is a client by both protocols, with one certificate or none.
type tlsClient struct {
	*tlsServer
	api   gavelv1.TransactionServiceClient
	admin gavelv1.AdminServiceClient
	conn  *grpc.ClientConn
	web   *http.Client
	// files has its certificate.
	files transport.TLS
}

func (f *tlsServer) connect(t *testing.T, files transport.TLS) *tlsClient {
	t.Helper()
	trust := newTLSConfig(t, files)
	conn, err := grpc.NewClient(f.grpc, grpc.WithTransportCredentials(credentials.NewTLS(trust)))
	must(t, err)
	v := &tlsClient{f, gavelv1.NewTransactionServiceClient(conn),
		gavelv1.NewAdminServiceClient(conn), conn,
		&http.Client{Transport: &http.Transport{TLSClientConfig: trust.Clone(),
			ForceAttemptHTTP2: true}}, files}
	t.Cleanup(func() {
		_ = conn.Close()
		v.web.CloseIdleConnections()
	})
	return v
}

// connectAs is a client whose certificate has a name.
func (f *tlsServer) connectAs(t *testing.T, name string) *tlsClient {
	t.Helper()
	return f.connect(t, f.authority.issue(t, name))
}

// begin begins a transaction, and returns its id and the code of the answer.
func (v *tlsClient) begin(ctx context.Context) (string, codes.Code) {
	b, err := v.api.BeginTransaction(ctx, &gavelv1.BeginTransactionRequest{})
	return b.GetTransactionId(), status.Code(err)
}

// call makes a call that shop may make, with the fields of a request as bytes.
func (v *tlsClient) call(ctx context.Context, fields []byte) codes.Code {
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(fields)
	return status.Code(v.conn.Invoke(ctx, v.method, request, &emptypb.Empty{}))
}

// look asks for a page, and returns the status, or 0 if there was no answer.
func (v *tlsClient) look(t *testing.T, path string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+v.http+path, nil)
	must(t, err)
	resp, err := v.web.Do(r)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	// The connection is used again when all of it is read.
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode
}

// request makes a request over HTTP that shop may make.
func (v *tlsClient) request(t *testing.T) int {
	t.Helper()
	if v.page != "" {
		return v.look(t, v.page)
	}
	return v.post(t, v.method, "application/json", strings.NewReader("{}"))
}

const beginPath = "/gavel.v1.TransactionService/BeginTransaction"

// post sends a request over HTTP, and returns the status, or 0 if there was no answer.
func (v *tlsClient) post(t *testing.T, path, kind string, body io.Reader, header ...string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+v.http+path, body)
	must(t, err)
	r.Header.Set("Content-Type", kind)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	web := v.web
	if len(header) > 0 {
		// A client of HTTP/2 does not send what the server has called too long.
		trust := v.web.Transport.(*http.Transport).TLSClientConfig.Clone()
		trust.NextProtos = []string{"http/1.1"}
		web = &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
			TLSClientConfig: trust}}
	}
	resp, err := web.Do(r)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// TestStrangersAreRefused: a client without a good certificate can do nothing, and reads no more
// than a probe.
func TestStrangersAreRefused(t *testing.T) {
	t.Parallel()
	type answers struct {
		grpc codes.Code
		http int
	}
	for server, open := range tlsServerKinds() {
		f := open(t)
		other := newAuthority(t).issue(t, "shop")
		other.CA = f.authority.file
		for name, c := range map[string]struct {
			files                    transport.TLS
			coordinator, participant answers
		}{
			"a good certificate": {f.authority.issue(t, "shop"), answers{codes.OK, 200},
				answers{codes.OK, 200}},
			"no certificate": {transport.TLS{CA: f.authority.file},
				answers{codes.Unauthenticated, 401}, answers{codes.Unavailable, 401}},
			"another authority": {other, answers{codes.Unavailable, 0},
				answers{codes.Unavailable, 0}},
			"an old certificate": {f.authority.issue(t, "shop", func(c *x509.Certificate) {
				c.NotAfter = time.Now().Add(-time.Minute)
			}), answers{codes.Unavailable, 0}, answers{codes.Unavailable, 0}},
			"a certificate of tomorrow": {f.authority.issue(t, "shop", func(c *x509.Certificate) {
				c.NotBefore = time.Now().Add(time.Minute)
			}), answers{codes.Unavailable, 0}, answers{codes.Unavailable, 0}},
			// A participant shows its pages to every certificate: they change nothing.
			"a name without rights": {f.authority.issue(t, "guest"),
				answers{codes.PermissionDenied, 403}, answers{codes.PermissionDenied, 200}},
		} {
			t.Run(server+"/"+name, func(t *testing.T) {
				want := map[string]answers{"coordinator": c.coordinator,
					"participant": c.participant}[server]
				v := f.connect(t, c.files)
				if got := (answers{v.call(t.Context(), nil), v.request(t)}); got != want {
					t.Errorf("%v, want %v", got, want)
				}
			})
		}
	}
}

// TestPrincipalsKeepToTheirRights over gRPC, each with its own certificate.
func TestPrincipalsKeepToTheirRights(t *testing.T) {
	t.Parallel()
	f := startTLSCoordinator(t)
	shop, rival := f.connectAs(t, "shop"), f.connectAs(t, "rival")
	id, code := shop.begin(t.Context())
	if code != codes.OK {
		t.Fatal(code)
	}
	commit := func(v *tlsClient) error {
		_, err := v.api.CommitTransaction(t.Context(),
			&gavelv1.CommitTransactionRequest{TransactionId: id})
		return err
	}
	pause := func(v *tlsClient) error {
		_, err := v.admin.RetryTransaction(t.Context(),
			&gavelv1.RetryTransactionRequest{TransactionId: id})
		return err
	}
	for name, err := range map[string]error{"the commit of a rival": commit(rival),
		"the commit of a viewer":  commit(f.connectAs(t, "reader")),
		"an operator's act":       pause(shop),
		"an operator's act, read": pause(f.connectAs(t, "reader"))} {
		if code := status.Code(err); code != codes.PermissionDenied && code != codes.NotFound {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, name := range []string{"reader", "boss"} {
		if _, code := f.connectAs(t, name).begin(t.Context()); code != codes.PermissionDenied {
			t.Errorf("%s begins a transaction: %v", name, code)
		}
	}
	if err := pause(f.connectAs(t, "boss")); status.Code(err) == codes.PermissionDenied {
		t.Errorf("the operator may do nothing: %v", err)
	}
	if err := commit(shop); err != nil {
		t.Errorf("the client's own transaction: %v", err)
	}
	crowd := f.connectAs(t, "crowd")
	for n := range crowded + 1 {
		want := map[bool]codes.Code{true: codes.OK, false: codes.ResourceExhausted}[n < crowded]
		if _, code := crowd.begin(t.Context()); code != want {
			t.Errorf("transaction %d of at most %d: %v", n+1, crowded, code)
		}
	}
}

// TestBadCallsAreRefused over gRPC by each server, with the code that says whose fault it is. The
// next call is served.
func TestBadCallsAreRefused(t *testing.T) {
	t.Parallel()
	for server, open := range tlsServerKinds() {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			f := open(t)
			v := f.connectAs(t, "shop")
			// An unknown field of 3 MiB, and one that ends too early.
			long := append([]byte{0xfa, 0x7f, 0x80, 0x80, 0xc0, 0x01}, make([]byte, 3<<20)...)
			if code := v.call(t.Context(), long); code != codes.ResourceExhausted {
				t.Errorf("a long message: %v", code)
			}
			if code := v.call(t.Context(), long[:9]); code != codes.InvalidArgument {
				t.Errorf("a message that cannot be decoded: %v", code)
			}
			header := metadata.AppendToOutgoingContext(t.Context(), "x-long",
				strings.Repeat("x", 128<<10))
			if v.call(header, nil) == codes.OK {
				t.Error("a long header is taken")
			}
			err := v.conn.Invoke(t.Context(), v.method+"Nope", &emptypb.Empty{}, &emptypb.Empty{})
			if status.Code(err) != codes.Unimplemented {
				t.Errorf("an unknown method: %v", err)
			}
			f.checkFrames(t)
			if code := v.call(t.Context(), nil); code != codes.OK {
				t.Errorf("after all that, a good call: %v", code)
			}
		})
	}
}

// TestBadRequestsAreRefused over HTTP, in the same way.
func TestBadRequestsAreRefused(t *testing.T) {
	t.Parallel()
	const json = "application/json"
	long := strings.Repeat("x", 128<<10)
	type request struct {
		path, kind, body string
		header           []string
		want             int
	}
	for server, requests := range map[string]map[string]request{"coordinator": {
		"a good request":        {beginPath, json, "{}", nil, 200},
		"half an object":        {beginPath, json, "{", nil, 400},
		"an unknown field":      {beginPath, json, `{"nope": 1}`, nil, 400},
		"text that is no UTF-8": {beginPath, json, "{\"label\": \"\xff\"}", nil, 400},
		"broken protobuf":       {beginPath, "application/proto", "\xff\xff", nil, 400},
		"another type":          {beginPath, "text/csv", "a,b", nil, 415},
		"a long body":           {beginPath, json, `{"label": "` + long + `"}`, nil, 413},
		"a long header":         {beginPath, json, "{}", []string{"X-Long", long[:20<<10]}, 431},
		"an unknown method":     {"/gavel.v1.TransactionService/Nope", json, "{}", nil, 404},
	}, "participant": {
		"a long header":   {"/metrics", json, "{}", []string{"X-Long", long[:20<<10]}, 431},
		"a body":          {"/metrics", json, long, nil, 405},
		"an unknown page": {"/nope", json, "{}", nil, 404},
	}} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			v := tlsServerKinds()[server](t).connectAs(t, "shop")
			for name, c := range requests {
				got := v.post(t, c.path, c.kind, strings.NewReader(c.body), c.header...)
				if got != c.want {
					t.Errorf("%s: %d, want %d", name, got, c.want)
				}
			}
			if code := v.look(t, "/livez"); code != http.StatusOK {
				t.Errorf("after all that, a good request: %d", code)
			}
		})
	}
}

// checkFrames sends broken frames of HTTP/2. The server closes the connection.
func (f *tlsServer) checkFrames(t *testing.T) {
	t.Helper()
	trust := newTLSConfig(t, f.authority.issue(t, "shop"))
	trust.NextProtos = []string{"h2"}
	var sending sync.WaitGroup
	defer sending.Wait()
	for name, frames := range map[string]string{
		"no preface":           "GET / HTTP/1.1\r\n\r\n",
		"a frame of 16 MiB":    preface + "\xff\xff\xff\x04\x00\x00\x00\x00\x00",
		"data without headers": preface + strings.Repeat("\x00", 9),
		"noise":                preface + strings.Repeat("\xa5", 999),
	} {
		sending.Go(func() {
			conn, err := tls.Dial("tcp", f.grpc, trust)
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			// It ends, with or without a word. The connection may be reset.
			_, _ = io.WriteString(conn, frames)
			if answer, _ := io.ReadAll(conn); bytes.Contains(answer, []byte("200")) {
				t.Errorf("%s is served: %q", name, answer)
			}
		})
	}
}

// preface begins a connection of HTTP/2.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
