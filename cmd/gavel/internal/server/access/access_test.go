package access_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	rules "github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

const secret = "gavel_GEHEIM"

func load(t *testing.T, text string) (rules.Policy, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p, _, err := access.Load(path, nil)
	return p, err
}

// TestLoad reads every field, in the encoding of Windows too.
func TestLoad(t *testing.T) {
	text := "\ufeffprincipals:\r\n  shop:\r\n    role: client\r\n    resources: [a, b]\r\n" +
		"    labels: ['order *']\r\n    execute: [a]\r\n    joins: [checkout]\r\n" +
		"    methods: ['*']\r\n    transactions: 3\r\n    calls-per-second: 2.5\r\n" +
		"    token: sha256:" + strings.Repeat("ab", 32) + "\r\n  ops/*: {role: operator}\r\n"
	p, err := load(t, text)
	if err != nil {
		t.Fatal(err)
	}
	r := p.Rules[1]
	if len(p.Rules) != 2 || p.Rules[0].Role != rules.Operator || r.Name != "shop" ||
		r.Role != rules.Client || len(r.Resources) != 2 || r.Labels[0] != "order *" ||
		r.Execute[0] != "a" || r.Joins[0] != "checkout" || r.Methods[0] != "*" ||
		r.Transactions != 3 || r.Rate != 2.5 || r.Token[31] != 0xab {
		t.Errorf("%+v", p)
	}
}

// issuing is a good file, up to its issuer.
const issuing = "principals:\n  shop: {role: client}\nissuers:\n  - "

// TestLoadIssuers: an audience may be one or several.
func TestLoadIssuers(t *testing.T) {
	for _, audience := range []string{"gavel", "[gavel, console]"} {
		p, err := load(t, issuing+"{url: 'https://login.example.org', audience: "+audience+
			", claim: email, groups: groups, prefix: 'corp:'}\ngroups:\n  corp:sre: {role: viewer}")
		if err != nil || len(p.Groups) != 1 || !p.Issuers.Owns("corp:ann") ||
			p.Issuers.Owns("shop") {
			t.Errorf("%s: %+v, %v", audience, p, err)
		}
	}
}

// TestPageOfIssuers: what docs/operations/oidc.md adds to its file is good.
func TestPageOfIssuers(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/operations/oidc.md")
	if err != nil {
		t.Fatal(err)
	}
	_, added, _ := strings.Cut(string(page), "```yaml\n")
	added, _, _ = strings.Cut(added, "```")
	p, err := load(t, "principals:\n  app: {role: client}\n"+added)
	if err != nil || len(p.Groups) != 1 || !p.Issuers.Owns(p.Groups[0].Name) {
		t.Errorf("%+v, %v", p, err)
	}
}

// TestFaultsOfAFile: each is one of usage, says where it is, and repeats no token.
func TestFaultsOfAFile(t *testing.T) {
	for text, says := range map[string]string{
		"": "principals must not be empty",
		"principals:\n  shop: {role: client, token: " + secret + "}":  "token must be sha256:",
		"principals:\n  shop:\n    role: client\n    tokn: " + secret: "line 4",
		"principals:\n  shop: {role: boss}":                           "role must be one of",
		"principals: [" + secret:                                      "line 1",
		"principals:\n  shop: {role: client, transactions: -1}":       "transactions must be",
		"groups:\n  oidc:sre: {role: boss}":                           "role must be one of",
		issuing + "{audience: gavel}":                                 "issuer 1: url must be",
		issuing + "{url: 'https://a'}":                                "audience must not be empty",
		issuing + "{url: 'https://a', audience: {a: b}}":              "audience must be a text",
		issuing + "{url: 'http://a.example', audience: gavel}":        "must begin with https://",
		issuing + "{url: 'https://a', audience: gavel, clam: sub}":    "line 4",
		issuing + "{tls-ca: a, service-account: b}":                   "tls-ca must not be set",
	} {
		_, err := load(t, text)
		e := exit.Classify(err)
		if err == nil || e.Code != exit.Usage || !strings.Contains(e.What, says) ||
			strings.Contains(e.What+e.Do, secret) {
			t.Errorf("%q: %v, want %q", text, err, says)
		}
	}
}

// TestStrangersReachNoProfiles: what has no other guard asks this one.
func TestStrangersReachNoProfiles(t *testing.T) {
	g, err := rules.New(rules.Policy{Rules: []rules.Rule{{Name: "shop", Role: rules.Client}}})
	if err != nil {
		t.Fatal(err)
	}
	h := access.GuardHTTP(g)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for path, want := range map[string]int{"/livez": 200, "/metrics": 200, "/debug/pprof/heap": 403,
		"/gavel.v1.TransactionService/BeginTransaction": 200, "/console/": 200} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, http.NoBody))
		if w.Code != want {
			t.Errorf("%s: %d, want %d", path, w.Code, want)
		}
	}
}
