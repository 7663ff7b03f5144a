package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// Local is the principal of a process on the coordinator's machine that presents no credentials.
const Local = "local"

// Role determines which methods a principal may call.
type Role uint8

// The roles.
const (
	// Client runs transactions.
	Client Role = iota + 1
	// Viewer reads everything, and changes nothing.
	Viewer
	// Operator reads everything, and acts on transactions and resources.
	Operator
)

// Roles returns the names of the roles, in the order of their values.
func Roles() []string { return []string{"client", "viewer", "operator"} }

// String returns the name of the role.
func (r Role) String() string {
	if r < Client || r > Operator {
		return "no role"
	}
	return Roles()[r-1]
}

// Rule holds the permissions of the principals that match Name. In Name and in the lists, * matches
// any text.
type Rule struct {
	// Name is a principal or a pattern. An exact match takes precedence, and then the longest
	// matching pattern. * does not match [Local], which is unauthenticated.
	Name string
	Role Role
	// Resources lists where the client may begin and enlist branches. Defaults to none.
	Resources []string
	// Labels lists the labels that the client's transactions may have. Defaults to all.
	Labels []string
	// Locks lists the named locks that the client may acquire. Defaults to all.
	Locks []string
	// Execute lists the resources where the client may use ExecuteTransaction. Defaults to none.
	Execute []string
	// Joins lists the principals whose transactions the client may join and read. Defaults to none.
	Joins []string
	// Methods restricts the client to these methods, such as GetTransaction. Defaults to all
	// methods that the role allows. KeepAlive need not be listed.
	Methods []string
	// Transactions limits the client's concurrent transactions. Defaults to no limit.
	Transactions int
	// Rate limits the calls per second that begin a transaction, acquire a lock or read. Defaults
	// to no limit.
	Rate float64
	// Token, if not zero, is the SHA-256 of a token that authenticates as Name.
	Token [32]byte
}

// Policy holds the permissions of all clients.
type Policy struct {
	Rules []Rule
	// Groups has the rules for the groups named in issuers' tokens. A group rule ranks below an
	// exact match in Rules and above a wildcard match. If a client is in several groups, the rule
	// with the highest role applies.
	Groups []Rule
	// Issuers verifies the tokens that match no Rule.Token. Defaults to none.
	Issuers Issuers
}

// maxRate limits Rule.Rate. It exceeds the throughput of any coordinator.
const maxRate = 1_000_000

// Validate returns every fault of the policy.
func (p Policy) Validate() error {
	faults := validateRules(p.Rules)
	for _, r := range p.Rules {
		if r.Token != [32]byte{} && p.isIssuerName(r.Name) {
			faults = append(faults, fmt.Errorf("%s: only a token of an issuer can prove this name",
				r.Name))
		}
	}
	for _, r := range p.Groups {
		if r.Token != [32]byte{} {
			faults = append(faults, fmt.Errorf("%s: a group must not have a token", r.Name))
		}
	}
	return errors.Join(slices.Concat(faults, validateRules(p.Groups))...)
}

// isIssuerName reports whether name is reserved for the tokens of an issuer.
func (p Policy) isIssuerName(name string) bool { return p.Issuers != nil && p.Issuers.Owns(name) }

// validateRules returns every error in one list of rules.
func validateRules(rules []Rule) (faults []error) {
	names, tokens := map[string]bool{}, map[[32]byte]string{}
	for _, r := range rules {
		bad := func(format string, args ...any) {
			faults = append(faults, fmt.Errorf("%s: "+format, append([]any{r.Name}, args...)...))
		}
		switch {
		case r.Name == "":
			faults = append(faults, errors.New("the name of a principal must not be empty"))
		case names[r.Name]:
			bad("the name must be there once")
		case r.Role < Client || r.Role > Operator:
			bad("role must be one of %s", strings.Join(Roles(), ", "))
		case r.Transactions < 0:
			bad("transactions must be at least 0 (got %d)", r.Transactions)
		case !(r.Rate >= 0 && r.Rate <= maxRate):
			bad("calls-per-second must be between 0 and %d (got %v)", maxRate, r.Rate)
		case r.Token != [32]byte{} && (strings.Contains(r.Name, "*") || r.Name == Local):
			bad("a token must prove one name, and not %q", r.Name)
		case r.Token != [32]byte{} && tokens[r.Token] != "":
			bad("the token is that of %s too", tokens[r.Token])
		}
		for _, m := range r.Methods {
			if !slices.ContainsFunc(methodNames(), func(known string) bool {
				return matchesPattern(m, known)
			}) {
				bad("there is no method %q", m)
			}
		}
		names[r.Name], tokens[r.Token] = true, r.Name
	}
	return faults
}

// methodNames returns all methods that a rule can allow.
func methodNames() (names []string) {
	for _, s := range []grpc.ServiceDesc{gavelv1.TransactionService_ServiceDesc,
		gavelv1.AdminService_ServiceDesc, gavelv1.LockService_ServiceDesc} {
		for _, m := range s.Methods {
			names = append(names, m.MethodName)
		}
		for _, m := range s.Streams {
			names = append(names, m.StreamName)
		}
	}
	return names
}

// findRule returns the rule for a principal that is in these groups, or nil.
func (p Policy) findRule(principal string, groups ...string) *Rule {
	own := mostSpecificRule(p.Rules, principal)
	if own != nil && own.Name == principal {
		return own
	}
	var best *Rule
	for _, group := range groups {
		r := mostSpecificRule(p.Groups, group)
		if r != nil && (best == nil || r.Role > best.Role ||
			r.Role == best.Role && isLessSpecific(best.Name, r.Name)) {
			best = r
		}
	}
	return cmp.Or(best, own)
}

// mostSpecificRule returns the best match for principal, or nil.
func mostSpecificRule(rules []Rule, principal string) *Rule {
	var best *Rule
	for i, r := range rules {
		switch {
		case r.Name == principal:
			return &rules[i]
		case principal == Local || !matchesPattern(r.Name, principal):
		case best == nil || isLessSpecific(best.Name, r.Name):
			best = &rules[i]
		}
	}
	return best
}

// isLessSpecific orders patterns by length, and then alphabetically.
func isLessSpecific(a, b string) bool {
	return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) < 0
}

// matchesPattern reports whether text matches pattern, in which * matches any text.
func matchesPattern(pattern, text string) bool {
	first, rest, hasWildcard := strings.Cut(pattern, "*")
	if !hasWildcard {
		return pattern == text
	}
	text, ok := strings.CutPrefix(text, first)
	for ok {
		part, after, more := strings.Cut(rest, "*")
		if !more {
			return strings.HasSuffix(text, part)
		}
		// The earliest match leaves the most text for the rest of the pattern.
		_, text, ok = strings.Cut(text, part)
		rest = after
	}
	return false
}

func matchesAny(patterns []string, text string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matchesPattern(p, text) })
}
