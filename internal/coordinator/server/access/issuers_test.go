package access_test

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"net/url"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/txn"
)

// end is when the tokens of issuers end.
var end = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

// issued are names by token, with their groups.
type issued map[string][]string

func (i issued) Prove(_ context.Context, token string) (access.Proof, error) {
	if groups, ok := i[token]; ok {
		return access.Proof{Name: "oidc:" + token, Groups: groups, Until: end}, nil
	}
	return access.Proof{}, txn.Refusef(txn.ReasonIssuer, "", "not now")
}

func (issued) Owns(name string) bool { return strings.HasPrefix(name, "oidc:") }

// TestTokensOfIssuers: a rule with the name counts first, then those of groups, then patterns.
func TestTokensOfIssuers(t *testing.T) {
	g, err := access.New(access.Policy{Issuers: issued{"ann": {"oidc:dev", "oidc:sre"},
		"bob": {"oidc:sre"}, "eve": nil, "joe": {"oidc:dev", "oidc:other"}},
		Rules: []access.Rule{{Name: "oidc:bob", Role: access.Client},
			{Name: "oidc:*", Role: access.Client, Methods: []string{"Get*"}},
			{Name: "shop", Role: access.Client, Token: sha256.Sum256([]byte("secret"))}},
		Groups: []access.Rule{{Name: "oidc:sre", Role: access.Operator},
			{Name: "oidc:dev", Role: access.Viewer}}})
	if err != nil {
		t.Fatal(err)
	}
	const ok, no = txn.Reason(""), txn.ReasonDenied
	for token, want := range map[string][3]txn.Reason{"ann": {no, ok, ok}, "bob": {ok, no, no},
		"joe": {no, no, ok}, "eve": {no, no, no}, "secret": {ok, no, no},
		"new": {txn.ReasonIssuer, txn.ReasonIssuer, txn.ReasonIssuer}} {
		ctx := withToken(from(t, "10.0.0.9:5000"), token)
		for i, method := range []string{begin, resolve, stock} {
			got, err := g.Admit(ctx, method, nil)
			if txn.ReasonOf(err) != want[i] {
				t.Errorf("%s, %s: %v, want %q", token, method, err, want[i])
			}
			if err == nil && token != "secret" && coordinator.CallerOf(got).Name != "oidc:"+token {
				t.Errorf("%s is %+v", token, coordinator.CallerOf(got))
			}
		}
	}
}

// TestDenialNamesTheGroups: the user sees whether the token or the rule lacks a group.
func TestDenialNamesTheGroups(t *testing.T) {
	g, err := access.New(access.Policy{Issuers: issued{"ann": {"oidc:a", "oidc:b"}, "eve": nil},
		Groups: []access.Rule{{Name: "oidc:sre", Role: access.Operator}}})
	if err != nil {
		t.Fatal(err)
	}
	for token, says := range map[string]string{"ann": "are: oidc:a, oidc:b", "eve": "are: none"} {
		_, err := g.Admit(withToken(from(t, "10.0.0.9:5000"), token), stock, nil)
		if txn.ReasonOf(err) != txn.ReasonDenied || !strings.Contains(err.Error(), says) {
			t.Errorf("%v does not say %q", err, says)
		}
	}
}

// TestStreamEndsWithItsToken: one that began in time must not continue indefinitely.
func TestStreamEndsWithItsToken(t *testing.T) {
	g, err := access.New(access.Policy{Issuers: issued{"ann": nil},
		Rules: []access.Rule{{Name: "*", Role: access.Viewer}, {Name: "grafana",
			Role: access.Viewer, Token: sha256.Sum256([]byte("secret"))}}})
	if err != nil {
		t.Fatal(err)
	}
	for token, want := range map[string]time.Time{"ann": end, "secret": {}} {
		var got time.Time
		err := g.Stream(nil, stream{ctx: withToken(from(t, "10.0.0.9:5000"), token)},
			&grpc.StreamServerInfo{FullMethod: watch}, func(_ any, s grpc.ServerStream) error {
				got, _ = s.Context().Deadline()
				return nil
			})
		if err != nil || !got.Equal(want) {
			t.Errorf("the stream of %s ends at %v, want %v (%v)", token, got, want, err)
		}
	}
}

// TestOnlyIssuersProveTheirNames: neither a certificate nor a token of the file does.
func TestOnlyIssuersProveTheirNames(t *testing.T) {
	p := access.Policy{Issuers: issued{}, Rules: []access.Rule{
		{Name: "oidc:ann", Role: access.Operator}}}
	g, err := access.New(p)
	if err != nil {
		t.Fatal(err)
	}
	ann := &x509.Certificate{URIs: []*url.URL{{Scheme: "oidc", Opaque: "ann"}}}
	_, err = g.Admit(from(t, "10.0.0.9:5000", ann), resolve, nil)
	if txn.ReasonOf(err) != txn.ReasonUnauthenticated {
		t.Errorf("a certificate with the name of a user: %v", err)
	}
	p.Rules[0].Token = [32]byte{1}
	p.Groups = []access.Rule{{Name: "oidc:sre", Role: access.Operator, Token: [32]byte{2}}}
	err = p.Validate()
	for _, says := range []string{"oidc:ann: only a token of an issuer", "oidc:sre: a group must"} {
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v does not say %q", err, says)
		}
	}
}
