package access_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math"
	"net"
	"net/url"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/rpctable"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// from is the context of a call from an address.
func from(t *testing.T, addr string, certs ...*x509.Certificate) context.Context {
	t.Helper()
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	p := &peer.Peer{Addr: a}
	if len(certs) > 0 {
		p.AuthInfo = credentials.TLSInfo{State: tls.ConnectionState{PeerCertificates: certs,
			VerifiedChains: [][]*x509.Certificate{certs}}}
	}
	return peer.NewContext(t.Context(), p)
}

func withToken(ctx context.Context, token string) context.Context {
	return metadata.NewIncomingContext(ctx, metadata.Pairs("authorization", "Bearer "+token))
}

func guard(t *testing.T, rules ...access.Rule) *access.Guard {
	t.Helper()
	g, err := access.New(access.Policy{Rules: rules})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

const (
	begin    = gavelv1.TransactionService_BeginTransaction_FullMethodName
	commit   = gavelv1.TransactionService_CommitTransaction_FullMethodName
	rollback = gavelv1.TransactionService_RollbackTransaction_FullMethodName
	execute  = gavelv1.TransactionService_ExecuteTransaction_FullMethodName
	read     = gavelv1.TransactionService_StartRead_FullMethodName
	list     = gavelv1.TransactionService_ListTransactions_FullMethodName
	watch    = gavelv1.TransactionService_WatchTransactions_FullMethodName
	resolve  = gavelv1.AdminService_ResolveTransaction_FullMethodName
	stock    = gavelv1.AdminService_ListResources_FullMethodName
)

// TestWhoMayCallWhat: each role with each kind of method, and each way to prove a name.
func TestWhoMayCallWhat(t *testing.T) {
	g := guard(t,
		access.Rule{Name: "shop", Role: access.Client, Token: sha256.Sum256([]byte("secret"))},
		access.Rule{Name: "auditor", Role: access.Client, Methods: []string{"List*"}},
		access.Rule{Name: "grafana", Role: access.Viewer},
		access.Rule{Name: "spiffe://x/ops/*", Role: access.Operator})
	const far = "10.0.0.9:5000"
	ops, err := url.Parse("spiffe://x/ops/ann")
	if err != nil {
		t.Fatal(err)
	}
	all := []string{begin, commit, rollback, execute, list, watch, resolve, stock}
	const ok, no, who = txn.Reason(""), txn.ReasonDenied, txn.ReasonUnauthenticated
	for name, c := range map[string]struct {
		ctx  context.Context
		want [8]txn.Reason
	}{
		"client by token": {withToken(from(t, far), "secret"),
			[8]txn.Reason{ok, ok, ok, ok, ok, no, no, no}},
		"client by certificate": {from(t, far, &x509.Certificate{DNSNames: []string{"shop"}}),
			[8]txn.Reason{ok, ok, ok, ok, ok, no, no, no}},
		"client of one method": {from(t, far, &x509.Certificate{DNSNames: []string{"auditor"}}),
			[8]txn.Reason{no, no, no, no, ok, no, no, no}},
		"viewer": {from(t, far, &x509.Certificate{Subject: pkix.Name{CommonName: "grafana"}}),
			[8]txn.Reason{no, no, no, no, ok, ok, no, ok}},
		"operator": {from(t, far, &x509.Certificate{URIs: []*url.URL{ops}}),
			[8]txn.Reason{no, no, ok, no, ok, ok, ok, ok}},
		"no rule": {from(t, far, &x509.Certificate{DNSNames: []string{"thief"}}),
			[8]txn.Reason{no, no, no, no, no, no, no, no}},
		"wrong token": {withToken(from(t, far), "guess"),
			[8]txn.Reason{who, who, who, who, who, who, who, who}},
		"nothing shown": {from(t, far), [8]txn.Reason{who, who, who, who, who, who, who, who}},
		"this machine": {from(t, "127.0.0.1:9"),
			[8]txn.Reason{who, who, who, who, who, who, who, who}},
		"certificate local": {from(t, far, &x509.Certificate{DNSNames: []string{access.Local}}),
			[8]txn.Reason{who, who, who, who, who, who, who, who}},
	} {
		for i, method := range all {
			if _, err := g.Admit(c.ctx, method, nil); txn.ReasonOf(err) != c.want[i] {
				t.Errorf("%s, %s: %v, want %q", name, method, err, c.want[i])
			}
		}
		if _, err := g.Admit(c.ctx, "/grpc.health.v1.Health/Check", nil); err != nil {
			t.Errorf("%s asks for health: %v", name, err)
		}
	}
}

// TestGrants: resources and labels that the rule does not have are refused by name.
func TestGrants(t *testing.T) {
	g := guard(t, access.Rule{Name: access.Local, Role: access.Client, Labels: []string{"order *"},
		Resources: []string{"bank_*"}, Execute: []string{"bank_a"}})
	sql := func(at string) *gavelv1.ExecuteTransactionRequest {
		return &gavelv1.ExecuteTransactionRequest{Label: "order 7",
			Statements: []*gavelv1.TransactionStatement{{Resource: at}}}
	}
	for _, c := range []struct {
		method  string
		request any
		says    string
	}{
		{begin, &gavelv1.BeginTransactionRequest{Resources: []string{"bank_a", "bank_b"},
			Label: "order 7"}, ""},
		{begin, &gavelv1.BeginTransactionRequest{Resources: []string{"bank_a", "vault"},
			Label: "order 7"}, `resource "vault"`},
		{begin, &gavelv1.BeginTransactionRequest{Label: "refund"}, `label "refund"`},
		{begin, &gavelv1.EnlistBranchRequest{Resources: []string{"vault"}}, `resource "vault"`},
		{begin, &gavelv1.EnlistBranchRequest{Resources: []string{"bank_b"}}, ""},
		{read, &gavelv1.StartReadRequest{Resources: []string{"bank_a", "vault"}},
			`may not read resource "vault"`},
		{read, &gavelv1.StartReadRequest{Resources: []string{"bank_a", "bank_b"}}, ""},
		{read, &gavelv1.CheckReadRequest{Snapshots: []*gavelv1.Snapshot{{Resource: "vault"}}},
			`may not read resource "vault"`},
		{execute, sql("bank_a"), ""},
		{execute, sql("bank_b"), `run SQL at resource "bank_b"`},
	} {
		_, err := g.Admit(t.Context(), c.method, c.request)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%v: %v, want %q", c.request, err, c.says)
		}
	}
}

// TestRateLeavesCommitsAlone: a client over its rate may not begin, and still ends what it has
// begun.
func TestRateLeavesCommitsAlone(t *testing.T) {
	g := guard(t, access.Rule{Name: access.Local, Role: access.Client, Rate: 0.001})
	if _, err := g.Admit(t.Context(), begin, nil); err != nil {
		t.Fatal(err)
	}
	_, err := g.Admit(t.Context(), begin, nil)
	if txn.ReasonOf(err) != txn.ReasonOverloaded {
		t.Errorf("a second one: %v", err)
	}
	if _, err := g.Admit(t.Context(), commit, nil); err != nil {
		t.Errorf("its commit: %v", err)
	}
}

// TestWithoutRules: all clients are one, and only this machine has operators.
func TestWithoutRules(t *testing.T) {
	g := guard(t)
	for addr, want := range map[string]txn.Reason{"127.0.0.1:9": "", "[::1]:9": "",
		"10.0.0.9:5000": txn.ReasonDenied} {
		ctx := from(t, addr)
		for _, method := range []string{begin, commit, list, stock} {
			got, err := g.Admit(ctx, method, nil)
			if err != nil || coordinator.CallerOf(got).Name != "" {
				t.Errorf("%s from %s: %v", method, addr, err)
			}
		}
		if _, err := g.Admit(ctx, resolve, nil); txn.ReasonOf(err) != want {
			t.Errorf("an operator at %s: %v", addr, err)
		}
		if _, err := g.Look(ctx, true); txn.ReasonOf(err) != want {
			t.Errorf("an operator's browser at %s: %v", addr, err)
		}
		if _, err := g.Look(ctx, false); err != nil {
			t.Errorf("a reader's browser at %s: %v", addr, err)
		}
	}
}

// TestPolicyFaults: the error has all faults.
func TestPolicyFaults(t *testing.T) {
	sum := sha256.Sum256([]byte("x"))
	err := access.Policy{Rules: []access.Rule{{Name: "a", Role: access.Client, Token: sum},
		{Name: "a", Role: access.Client}, {Name: "b"}, {Name: "", Role: access.Client},
		{Name: "c*", Role: access.Client, Token: sum}, {Name: "d", Role: access.Client, Token: sum},
		{Name: "e", Role: access.Client, Methods: []string{"Comit*"}, Rate: -1},
		{Name: "f", Role: access.Client, Rate: math.NaN()},
	}}.Validate()
	for _, says := range []string{"a: the name must be there once", "b: role must be one of client",
		"must not be empty", "c*: a token must prove one name", "d: the token is that of",
		`e: there is no method "Comit*"`, "e: calls-per-second must be between 0 and 1000000",
		"f: calls-per-second must be"} {
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v does not say %q", err, says)
		}
	}
}

// TestSessionsAreJudgedByCall: a stream with many calls is open, and any other is judged itself.
func TestSessionsAreJudgedByCall(t *testing.T) {
	g := guard(t, access.Rule{Name: "shop", Role: access.Client})
	for method, want := range map[string]bool{
		gavelv1.TransactionService_Session_FullMethodName: true, watch: false} {
		ran := false
		_ = g.Stream(nil, stream{ctx: t.Context()}, &grpc.StreamServerInfo{FullMethod: method},
			func(any, grpc.ServerStream) error { ran = true; return nil })
		if ran != want {
			t.Errorf("%s runs: %t", method, ran)
		}
	}
}

type stream struct {
	grpc.ServerStream

	ctx context.Context
}

func (s stream) Context() context.Context { return s.ctx }

func TestReportKeepsOnlyAllowedResources(t *testing.T) {
	g := guard(t, access.Rule{Name: access.Local, Role: access.Client, Resources: []string{"a"}})
	r := &gavelv1.ReportFailuresRequest{Failures: []*gavelv1.Failure{{Resource: "vault"},
		{Resource: "a"}}}
	_, err := g.Admit(t.Context(), gavelv1.TransactionService_ReportFailures_FullMethodName, r)
	if err != nil || len(r.Failures) != 1 || r.Failures[0].Resource != "a" {
		t.Errorf("%v: %v", r, err)
	}
}

func TestKeepAliveNeedNotBeListed(t *testing.T) {
	g := guard(t, access.Rule{Name: access.Local, Role: access.Client, Methods: []string{"Begin*"}})
	const keepAlive = gavelv1.TransactionService_KeepAlive_FullMethodName
	if _, err := g.Admit(t.Context(), keepAlive, nil); err != nil {
		t.Error(err)
	}
	_, err := g.Admit(from(t, "10.0.0.9:5000"), keepAlive, nil)
	if txn.ReasonOf(err) != txn.ReasonUnauthenticated {
		t.Errorf("without credentials: %v", err)
	}
}

// A new method is served without further code, so its resources could otherwise go unchecked.
func TestEachRequestWithResourcesIsChecked(t *testing.T) {
	g := guard(t, access.Rule{Name: access.Local, Role: access.Client, Resources: []string{"a"}})
	service, checked := gavelv1.TransactionService_ServiceDesc, 0
	for _, m := range service.Methods {
		if m.MethodName == "ListTransactions" { // Its resource only filters the caller's own list.
			continue
		}
		name := "/" + service.ServiceName + "/" + m.MethodName
		for _, text := range []string{`{"resource": "vault"}`, `{"resources": ["vault"]}`} {
			request := rpctable.RequestType(name).New().Interface()
			if protojson.Unmarshal([]byte(text), request) != nil {
				continue
			}
			checked++
			_, err := g.Admit(t.Context(), name, request)
			if txn.ReasonOf(err) != txn.ReasonDenied {
				t.Errorf("%s with %s: %v", name, text, err)
			}
		}
	}
	if checked == 0 {
		t.Error("no request has a resource")
	}
}

func TestRefusalsNameThePermittedResources(t *testing.T) {
	g := guard(t, access.Rule{Name: access.Local, Role: access.Client,
		Resources: []string{"bank_*", "stock"}, Execute: []string{"ledger"}})
	local := from(t, "127.0.0.1:9")
	_, err := g.Admit(local, begin, &gavelv1.BeginTransactionRequest{Resources: []string{"vault"}})
	refusal, ok := errors.AsType[*txn.Refusal](err)
	if !ok || refusal.Resource != "vault" || !strings.HasSuffix(refusal.Message, "bank_*, stock") {
		t.Errorf("got %#v, want a refusal of vault with the rule's resources", err)
	}
	ctx, err := g.Admit(local, begin, &gavelv1.BeginTransactionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"bank_a": true, "ledger": true, "vault": false} {
		if got := coordinator.CallerOf(ctx).MayUse(name); got != want {
			t.Errorf("MayUse(%q) = %t, want %t", name, got, want)
		}
	}
}
