// Package issuer lets clients prove their names by tokens of OpenID Connect: texts that a provider
// has signed, such as Keycloak, dex or a Kubernetes cluster.
//
//	client ── token ──▶ Set.Prove ── its "iss" ──▶ issuer ── keys ──▶ go-oidc ──▶ name, groups
//	                                                  ▲
//	            provider: /.well-known/openid-configuration, keys
//
// The provider is asked for its keys, and never about a token. So clients are known while it is
// down, as long as their tokens and keys last.
//
// # Usage
//
//	set := issuer.New(time.Now).With(configs) // after issuer.Validate
//	guard, err := access.New(access.Policy{Rules: rules, Issuers: set})
//	…
//	err = set.Refresh(ctx) // again and again
package issuer

import (
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
)

// Set has the issuers whose tokens count. It implements [access.Issuers], and is safe for
// concurrent use.
type Set struct {
	now     func() time.Time
	issuers []issuer

	mu sync.Mutex
	// proofs has tokens that were checked, by their hashes: a client shows the same one with each
	// call.
	proofs map[[32]byte]cachedProof
}

// maxProofs bounds the tokens in memory. Beyond it, all are checked again.
const maxProofs = 2_000

// cachedProof is what a token proves, unless its provider has other keys since.
type cachedProof struct {
	access.Proof

	provider *provider
	keys     *keySet
}

// New makes a set without issuers.
func New(now func() time.Time) *Set { return &Set{now: now, proofs: map[[32]byte]cachedProof{}} }

// With returns a set of these issuers, which must be valid. It has the keys that s knows.
func (s *Set) With(all []Config) *Set {
	next := New(s.now)
	for _, c := range all {
		p := newProvider(keySource{c.URL, c.CA, c.ServiceAccount}, s.now)
		for _, old := range s.issuers {
			if old.provider.keySource == p.keySource {
				p = old.provider
			}
		}
		next.issuers = append(next.issuers, issuer{c.withDefaults(), p})
	}
	return next
}

// Owns implements [access.Issuers].
func (s *Set) Owns(name string) bool {
	for _, i := range s.issuers {
		if strings.HasPrefix(name, i.Prefix) {
			return true
		}
	}
	return false
}

// Prove implements [access.Issuers].
func (s *Set) Prove(ctx context.Context, token string) (access.Proof, error) {
	sum := sha256.Sum256([]byte(token))
	if p, ok := s.lookupProof(sum); ok {
		return p.Proof, nil
	}
	signed, c, err := parseToken(token)
	if err != nil {
		return access.Proof{}, err
	}
	for _, i := range s.issuers {
		if !i.hasName(c.Issuer) {
			continue
		}
		p, err := i.verifyToken(ctx, token, signed, c)
		if err != nil {
			return access.Proof{}, err
		}
		s.cacheProof(sum, p)
		return p.Proof, nil
	}
	return access.Proof{}, rejectf(
		"the token is from %.200q, which is no issuer in the access file", c.Issuer)
}

// lookupProof returns what was proven by a token before.
func (s *Set) lookupProof(sum [32]byte) (cachedProof, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.proofs[sum]
	return p, ok && s.now().Before(p.Until) && p.provider.keys.Load() == p.keys
}

func (s *Set) cacheProof(sum [32]byte, p cachedProof) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.proofs) >= maxProofs {
		clear(s.proofs)
	}
	s.proofs[sum] = p
}

// Refresh reads the keys of those issuers that have none yet, or old ones. The error has each that
// could not be asked: its known keys stay in use.
func (s *Set) Refresh(ctx context.Context) error {
	var faults []error
	for _, i := range s.issuers {
		known := i.provider.keys.Load()
		if known == nil || s.now().Sub(known.fetchedAt) >= maxKeyAge {
			_, err := i.provider.refreshKeys(ctx, known)
			faults = append(faults, err)
		}
	}
	return errors.Join(faults...)
}

// State is what is known of an issuer.
type State struct {
	Config

	// Keys is how many keys it has, and Err why they could not be read.
	Keys int
	Err  error
}

// FetchStates asks every issuer for its keys.
func (s *Set) FetchStates(ctx context.Context) []State {
	all := make([]State, len(s.issuers))
	for n, i := range s.issuers {
		all[n].Config = i.Config
		known, err := i.provider.refreshKeys(ctx, i.provider.keys.Load())
		if all[n].Err = err; known != nil {
			all[n].Keys = len(known.all)
		}
	}
	return all
}
