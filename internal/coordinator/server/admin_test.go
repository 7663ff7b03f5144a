package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// operated is a fake that operators may act on.
type operated struct {
	fake
	asked   txn.ForgetRequest
	resolve txn.ResolveRequest
	err     error
}

func (o *operated) Forget(_ context.Context, r txn.ForgetRequest) (txn.Result, error) {
	o.asked = r
	return txn.Result{ID: r.ID, State: txn.StateClosed, Outcome: txn.OutcomeHeuristicMixed,
		Closing: txn.Closing{Principal: r.Principal, Reason: r.Reason, Wall: 1e18}}, o.err
}

func (o *operated) Retry(_ context.Context, id txn.ID) (txn.Result, error) {
	return txn.Result{ID: id, State: txn.StateCommitting, Outcome: txn.OutcomeCommitted}, o.err
}

func (o *operated) Resolve(
	_ context.Context, r txn.ResolveRequest,
) (txn.Resolution, error) {
	o.resolve = r
	name := txn.NameOf(r.ID, 2)
	return txn.Resolution{ETag: "e1", Actions: []txn.ResolveAction{{Branch: 2, Resource: "b",
		Name: name, Commit: r.Commit, Found: "left", Contradicts: "the log", Ordered: true,
		Statement: "COMMIT", Effect: "committed"}}}, o.err
}

// TestResolveTransaction: the request reaches the coordinator as it is, with the caller's name, and
// so does the answer.
func TestResolveTransaction(t *testing.T) {
	o := &operated{}
	a := New(o, Options{}).Admin()
	r := &gavelv1.ResolveTransactionRequest{TransactionId: testID().String(), Branch: 2,
		End: gavelv1.BranchEnd_BRANCH_END_COMMITTED, Etag: "e1", ContradictLog: true,
		Reason: "lost", Operator: "ann@db1"}
	got, err := a.ResolveTransaction(context.Background(), r)
	if err != nil || o.resolve != (txn.ResolveRequest{ID: testID(), Branch: 2, Commit: true,
		ETag: "e1", ContradictLog: true, Principal: "ann@db1", Reason: "lost"}) {
		t.Fatalf("%+v, %v", o.resolve, err)
	}
	want, _ := o.Resolve(context.Background(), o.resolve)
	if read, err := wire.DecodeResolution(got); err != nil || !reflect.DeepEqual(read, want) {
		t.Errorf("%+v, %v", read, err)
	}
	got.Actions[0].Branch = 3
	if _, err := wire.DecodeResolution(got); err == nil {
		t.Error("an action about another branch than its name has")
	}
	for _, wrong := range []func(*gavelv1.ResolveTransactionRequest){
		func(r *gavelv1.ResolveTransactionRequest) { r.TransactionId = "7" },
		func(r *gavelv1.ResolveTransactionRequest) { r.End = 0 },
		func(r *gavelv1.ResolveTransactionRequest) { r.Branch = txn.MaxBranches + 1 },
		func(r *gavelv1.ResolveTransactionRequest) {
			r.Operator = strings.Repeat("x", maxOperatorLen+1)
		},
	} {
		bad := proto.Clone(r).(*gavelv1.ResolveTransactionRequest)
		wrong(bad)
		if _, err := a.ResolveTransaction(context.Background(), bad); status.Code(err) !=
			codes.InvalidArgument {
			t.Errorf("%v: %v", bad, err)
		}
	}
	o.err = txn.Refusef(txn.ReasonETag, "etag", "changed")
	if _, err := a.ResolveTransaction(context.Background(), r); wire.ReasonOf(err) !=
		string(txn.ReasonETag) || status.Code(err) != codes.FailedPrecondition {
		t.Error(err)
	}
}

// TestRetryTransaction: the answer is the transaction as it was.
func TestRetryTransaction(t *testing.T) {
	o := &operated{}
	a := New(o, Options{}).Admin()
	r := &gavelv1.RetryTransactionRequest{TransactionId: testID().String()}
	got, err := a.RetryTransaction(context.Background(), r)
	if err != nil || got.GetTransaction().GetTransactionId() != testID().String() {
		t.Errorf("%+v, %v", got, err)
	}
	o.err = txn.Refusef(txn.ReasonNotFound, "", "never begun")
	if _, err := a.RetryTransaction(context.Background(), r); status.Code(err) != codes.NotFound {
		t.Error(err)
	}
	if _, err := a.RetryTransaction(context.Background(),
		&gavelv1.RetryTransactionRequest{TransactionId: "7"}); status.Code(err) !=
		codes.InvalidArgument {
		t.Error(err)
	}
}

// TestForgetTransaction: the request reaches the coordinator with the caller's name, and the answer
// says who closed the transaction.
func TestForgetTransaction(t *testing.T) {
	o := &operated{}
	a := New(o, Options{}).Admin()
	r := &gavelv1.ForgetTransactionRequest{TransactionId: testID().String(), Reason: "repaired",
		Operator: "ann@db1"}
	got, err := a.ForgetTransaction(context.Background(), r)
	if err != nil || o.asked != (txn.ForgetRequest{ID: testID(), Principal: "ann@db1",
		Reason: "repaired"}) {
		t.Fatalf("%+v, %v", o.asked, err)
	}
	result, err := wire.DecodeResult(got.GetTransaction())
	if err != nil || result.State != txn.StateClosed || result.Closing != (txn.Closing{
		Principal: "ann@db1", Reason: "repaired", Wall: 1e18}) {
		t.Errorf("%+v, %v", result, err)
	}
	o.err = txn.Refusef(txn.ReasonNotClosable, "", "a branch is open")
	if _, err := a.ForgetTransaction(context.Background(), r); status.Code(err) !=
		codes.FailedPrecondition || wire.ReasonOf(err) != string(txn.ReasonNotClosable) {
		t.Error(err)
	}
	r.Operator = strings.Repeat("x", maxOperatorLen+1)
	if _, err := a.ForgetTransaction(context.Background(), r); status.Code(err) !=
		codes.InvalidArgument {
		t.Error(err)
	}
	if _, err := a.ForgetTransaction(context.Background(),
		&gavelv1.ForgetTransactionRequest{TransactionId: "7"}); status.Code(err) !=
		codes.InvalidArgument {
		t.Error(err)
	}
	if New(&fake{}, Options{}).Admin() != nil {
		t.Error("a coordinator without the method has an AdminService")
	}
}

// TestPrincipal: a certificate proves a name, and what operators call themselves stands beside it.
func TestPrincipal(t *testing.T) {
	with := func(c *x509.Certificate) credentials.AuthInfo {
		return credentials.TLSInfo{State: tls.ConnectionState{
			PeerCertificates: []*x509.Certificate{c}}}
	}
	spiffe, _ := url.Parse("spiffe://bank/ops")
	subject := pkix.Name{CommonName: "ops"}
	for _, c := range []struct {
		info       credentials.AuthInfo
		said, want string
	}{
		{nil, "ann@db1", "ann@db1"},
		{nil, "", "127.0.0.1:9"},
		{with(&x509.Certificate{URIs: []*url.URL{spiffe}, Subject: subject}), "ann",
			"ann (certificate spiffe://bank/ops)"},
		{with(&x509.Certificate{DNSNames: []string{"ops.bank"}}), "", "certificate ops.bank"},
		{with(&x509.Certificate{Subject: subject}), "", "certificate CN=ops"},
	} {
		ctx := peer.NewContext(context.Background(), &peer.Peer{AuthInfo: c.info,
			Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9}})
		if got := describeCaller(ctx, c.said); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
