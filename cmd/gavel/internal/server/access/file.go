// Package access reads the file of --access, which gives the clients of a coordinator their rights:
//
//	principals:
//	  shop:                      # a name that a certificate or a token proves
//	    role: client             # client, viewer or operator
//	    resources: [bank_a, bank_b]
//	    token: sha256:5e88…      # printed by gavel access token
//	  "spiffe://example.org/ops/*": {role: operator}
//	  local: {role: operator}    # processes on the coordinator's machine that prove no name
//	groups:
//	  oidc:sre: {role: operator} # members of a group, which a token of an issuer names
//	issuers:
//	  - url: https://login.example.org
//	    audience: gavel
//
// The fields are those of [access.Rule] and [issuer.Config]. A field that is not known is an error.
package access

import (
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/internal/base/usertext"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
)

// MaxFileSize is the limit for an access file, in bytes.
const MaxFileSize = 4 << 20

type policyFile struct {
	Principals map[string]ruleSpec `yaml:"principals"`
	Groups     map[string]ruleSpec `yaml:"groups"`
	Issuers    []issuerSpec        `yaml:"issuers"`
}

// ruleSpec has the fields of a principal.
type ruleSpec struct {
	Role         string   `yaml:"role"`
	Resources    []string `yaml:"resources"`
	Labels       []string `yaml:"labels"`
	Locks        []string `yaml:"locks"`
	Execute      []string `yaml:"execute"`
	Joins        []string `yaml:"joins"`
	Methods      []string `yaml:"methods"`
	Transactions int      `yaml:"transactions"`
	Rate         float64  `yaml:"calls-per-second"`
	Token        string   `yaml:"token"`
}

// Load reads a file. The error names every fault, and repeats no token. The issuers of the file are
// also those of the policy. They know the keys that previous knows, which may be nil.
func Load(path string, previous *issuer.Set) (access.Policy, *issuer.Set, error) {
	text, err := readFile(path)
	if err != nil {
		return access.Policy{}, nil, usageError(path, err)
	}
	f, err := decodePolicy(text)
	if err != nil {
		return access.Policy{}, nil, usageError(path, err)
	}
	if len(f.Principals)+len(f.Groups) == 0 {
		return access.Policy{}, nil, usageError(path, errors.New("principals must not be empty"))
	}
	rules, rulesErr := parseRules(f.Principals)
	groups, groupsErr := parseRules(f.Groups)
	configs, issuersErr := f.issuerConfigs()
	if previous == nil {
		previous = issuer.New(time.Now)
	}
	issuers := previous.With(configs)
	p := access.Policy{Rules: rules, Groups: groups, Issuers: issuers}
	if err := errors.Join(rulesErr, groupsErr, issuersErr, p.Validate()); err != nil {
		return access.Policy{}, nil, usageError(path, err)
	}
	return p, issuers, nil
}

// parseRules returns the rules of a section, and every fault of those that it leaves out.
func parseRules(section map[string]ruleSpec) (rules []access.Rule, err error) {
	var faults []error
	for _, name := range slices.Sorted(maps.Keys(section)) {
		r, err := section[name].toRule(name)
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", name, err))
			continue
		}
		rules = append(rules, r)
	}
	return rules, errors.Join(faults...)
}

func readFile(path string) (string, error) {
	body, err := userfile.Read(path, MaxFileSize)
	if err != nil {
		return "", err
	}
	return usertext.DecodeText(body)
}

func usageError(path string, err error) error {
	return exit.Usagef("gavel help access has an example.", "--access: %s: %v", path, err)
}

func (r ruleSpec) toRule(name string) (access.Rule, error) {
	role := slices.Index(access.Roles(), strings.ToLower(r.Role)) + 1
	if role == 0 {
		return access.Rule{}, fmt.Errorf("role must be one of %s",
			strings.Join(access.Roles(), ", "))
	}
	out := access.Rule{Name: name, Role: access.Role(role), Resources: r.Resources,
		Labels: r.Labels, Locks: r.Locks, Execute: r.Execute, Joins: r.Joins, Methods: r.Methods,
		Transactions: r.Transactions, Rate: r.Rate}
	if r.Token == "" {
		return out, nil
	}
	digits, isHash := strings.CutPrefix(strings.ToLower(r.Token), hashPrefix)
	sum, err := hex.DecodeString(digits)
	if err != nil || len(sum) != len(out.Token) || !isHash {
		return access.Rule{}, errors.New("token must be sha256: and 64 hexadecimal digits, as " +
			"gavel access token prints it, and not the token itself")
	}
	copy(out.Token[:], sum)
	return out, nil
}

// hashPrefix comes before the hash of a token.
const hashPrefix = "sha256:"
