package issuer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// maxToken bounds a token, in bytes.
	maxToken = 16 << 10
	// maxName bounds a name or a group, in bytes, without its prefix.
	maxName = 256
	// logoutEvent marks a token of OpenID Connect Back-Channel Logout.
	logoutEvent = "http://schemas.openid.net/event/backchannel-logout"
)

// allowedAlgorithms are those that need a private key. With others, a public key would make tokens.
var allowedAlgorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256,
	jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// claims are those of a token before anything is proven. They only choose how it is checked.
type claims struct {
	Issuer    string     `json:"iss"`
	Audience  stringList `json:"aud"`
	NotBefore float64    `json:"nbf"`
}

// stringList is a text in JSON, or a list of them.
type stringList []string

// UnmarshalJSON implements json.Unmarshaler.
func (w *stringList) UnmarshalJSON(text []byte) error {
	var one string
	if json.Unmarshal(text, &one) == nil {
		*w = stringList{one}
		return nil
	}
	return json.Unmarshal(text, (*[]string)(w))
}

// parseToken reads a token, and checks nothing but its form.
func parseToken(token string) (*jose.JSONWebSignature, claims, error) {
	if len(token) > maxToken {
		return nil, claims{}, rejectf("the token must be at most %d bytes (got %d)", maxToken,
			len(token))
	}
	signed, err := jose.ParseSignedCompact(token, allowedAlgorithms)
	if bad, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, claims{}, rejectf("the token must be signed with a private key, by an "+
			"algorithm such as RS256 (got %.16q)", bad.Got)
	}
	if err != nil {
		return nil, claims{}, rejectf("the token is not valid: it is neither in the access file " +
			"nor a signed JWT")
	}
	var c claims
	if json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &c) != nil {
		return nil, claims{}, rejectf("the token is not valid: its claims cannot be read")
	}
	return signed, c, nil
}

// issuer checks the tokens of one issuer.
type issuer struct {
	Config

	provider *provider
}

// verifyToken returns what a token proves, and by which keys.
func (i issuer) verifyToken(
	ctx context.Context, token string, signed *jose.JSONWebSignature, c claims,
) (cachedProof, error) {
	at := slices.IndexFunc(c.Audience, func(one string) bool {
		return slices.Contains(i.Audience, one)
	})
	if at < 0 {
		return cachedProof{}, rejectf("the token is for %.200q, and must be for %q", c.Audience,
			i.Audience)
	}
	s := &signatureVerifier{provider: i.provider, signed: signed}
	config := &oidc.Config{ClientID: c.Audience[at], Now: i.provider.now}
	for _, a := range allowedAlgorithms {
		config.SupportedSigningAlgs = append(config.SupportedSigningAlgs, string(a))
	}
	t, err := oidc.NewVerifier(i.URL, s, config).Verify(ctx, token)
	if s.err != nil {
		return cachedProof{}, s.err
	}
	if expired, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		return cachedProof{}, rejectf("the token expired at %s; get a new one",
			expired.Expiry.UTC().Format(time.RFC3339))
	}
	from := time.Unix(int64(c.NotBefore), 0)
	if err != nil && from.After(i.provider.now()) {
		return cachedProof{}, rejectf("the token is only valid from %s on",
			from.UTC().Format(time.RFC3339))
	}
	if err != nil {
		return cachedProof{}, rejectf("the token is not valid: %s", strings.TrimPrefix(err.Error(),
			"oidc: "))
	}
	p, err := i.extractProof(t)
	return cachedProof{Proof: p, provider: i.provider, keys: s.keys}, err
}

// signatureVerifier is the part of a check that needs keys. It implements oidc.KeySet.
type signatureVerifier struct {
	provider *provider
	signed   *jose.JSONWebSignature
	// keys are those that have signed it.
	keys *keySet
	err  error
}

// VerifySignature implements oidc.KeySet. The verifier has compared the algorithm, and keeps only
// the text of errors.
func (s *signatureVerifier) VerifySignature(ctx context.Context, _ string) ([]byte, error) {
	s.keys = s.provider.keys.Load()
	payload, ok := s.keys.verify(s.signed)
	if ok {
		return payload, nil
	}
	var err error
	if s.keys, err = s.provider.refreshKeys(ctx, s.keys); err != nil {
		s.err = txn.Refusef(txn.ReasonIssuer, "", "the coordinator cannot check the token now: "+
			"it cannot get the keys of %s", s.provider.url)
		return nil, s.err
	}
	if payload, ok = s.keys.verify(s.signed); !ok {
		s.err = rejectf("the token is not signed with a key of %s", s.provider.url)
	}
	return payload, s.err
}

// extractProof returns the name and groups in a token that is good.
func (i issuer) extractProof(t *oidc.IDToken) (access.Proof, error) {
	all := map[string]any{}
	if err := t.Claims(&all); err != nil {
		return access.Proof{}, rejectf("the token is not valid: its claims cannot be read")
	}
	// A logout token has the key, audience and subject of an ID token.
	if events, _ := all["events"].(map[string]any); events[logoutEvent] != nil {
		return access.Proof{}, rejectf("the token is a logout token, which proves no name")
	}
	name, err := i.readName(all)
	if err != nil {
		return access.Proof{}, err
	}
	p := access.Proof{Name: i.Prefix + name, Until: t.Expiry}
	groups, _ := findClaim(all, i.Groups)
	switch groups := groups.(type) {
	case string:
		p.Groups = i.prefixGroups(groups)
	case []any:
		p.Groups = i.prefixGroups(groups...)
	}
	return p, nil
}

// readName returns the client's name, without the prefix.
func (i issuer) readName(all map[string]any) (string, error) {
	value, key := findClaim(all, i.Claim)
	name, _ := value.(string)
	if !isValidName(name) {
		return "", rejectf("the claim %q of the token, which has the client's name, must be a "+
			"text of 1 to %d printable characters without *", i.Claim, maxName)
	}
	by, what := i.VerifiedBy, "name"
	if key == emailClaim {
		by, what = cmp.Or(by, i.Claim+"_verified"), "email address"
	}
	if verified, _ := findClaim(all, by); by != "" && !isTrue(verified) {
		return "", rejectf("the token does not say that its %s is verified (%s), so it proves no "+
			"name", what, by)
	}
	return name, nil
}

// findClaim returns the claim at a path, with its key in the innermost object, or nil and "". Keys
// may contain dots, as "kubernetes.io" does, so the longest key that leads to a claim counts.
func findClaim(object map[string]any, path string) (value any, key string) {
	if value, ok := object[path]; ok && path != "" {
		return value, path
	}
	for dot := strings.LastIndex(path, "."); dot > 0; dot = strings.LastIndex(path[:dot], ".") {
		if inner, ok := object[path[:dot]].(map[string]any); ok {
			if value, key := findClaim(inner, path[dot+1:]); key != "" {
				return value, key
			}
		}
	}
	return nil, ""
}

// isTrue reports whether a claim says yes. Some providers send booleans as text.
func isTrue(claim any) bool { return claim == true || claim == "true" || claim == "1" }

func (i issuer) prefixGroups(all ...any) (groups []string) {
	for _, one := range all {
		if name, ok := one.(string); ok && isValidName(name) {
			groups = append(groups, i.Prefix+name)
		}
	}
	return groups
}

// isValidName reports whether a text can be a name. In rules, * stands for other texts.
func isValidName(name string) bool {
	return name != "" && len(name) <= maxName && !strings.ContainsFunc(name, func(r rune) bool {
		return r == '*' || r == unicode.ReplacementChar || !txn.IsPrintable(r)
	})
}

func rejectf(format string, args ...any) error {
	return txn.Refusef(txn.ReasonUnauthenticated, "", "%s", fmt.Sprintf(format, args...))
}
