package console

import (
	"html"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// pages are the addresses of all pages, with something that each must say.
func pages() map[string]string {
	at := func(n int) string { return "/console/transactions/" + id(n).String() }
	return map[string]string{
		"/console/":                     "The databases disagree about",
		"/console/transactions":         "All 5 transactions, oldest first.",
		"/console/transactions?ended=1": "newest first",
		"/console/transactions?state=COMMITTING&older=30s&resource=bank_b": "Show all",
		at(1):                        "19 tries in",
		at(2):                        "Close after the repair",
		at(3):                        "ROLLED BACK",
		at(4):                        "Roll back…",
		at(1) + "/retry":             "It changes no decision",
		at(1) + "/resolve":           "Nothing happens before you confirm it",
		at(1) + "/resolve?end=abort": "ROLLBACK PREPARED",
		at(4) + "/rollback":          "Nothing has happened yet",
		at(2) + "/forget":            "first make the databases agree",
		"/console/in-doubt":          "8 younger branches are",
		"/console/resources":         "17 of 20 prepared",
		"/console/coordinators":      "no other coordinator can take it over",
		"/console/audit":             "gavel log dump",
		"/console/audit?on=bank_a&action=SET_MODE&operator=ann": "normal → draining",
		"/console/docs":                        "v1.2.3",
		"/console/docs/operations/runbooks":    "GavelHeuristicOutcome",
		"/console/docs/operations/runbooks.md": "GavelHeuristicOutcome",
		"/console/docs/reference/benchmarks":   "peers.svg",
	}
}

var (
	// loads finds what a browser asks for by itself.
	loads = regexp.MustCompile(
		`<(?:script|link|img|iframe|form)[^>]* (?:src|href|action)="([^"]*)"`)
	inline = regexp.MustCompile(`(?i)<style| style=| on[a-z]+="|<script[^>]*>[^<]`)
	first  = regexp.MustCompile(`<h1[ >]`)
)

// TestPagesAreWhole: every page says what it is for, has one heading, and asks nobody else for
// anything. Users' text is text in it.
func TestPagesAreWhole(t *testing.T) {
	s := newSite(t, &fake{})
	for path, says := range pages() {
		code, body, header := s.do(http.MethodGet, path, nil)
		if code != http.StatusOK || !strings.Contains(body, html.EscapeString(says)) {
			t.Errorf("%s: %d, without %q\n%s", path, code, says, body)
		}
		if n := len(first.FindAllString(body, -1)); n != 1 {
			t.Errorf("%s has %d headings of the first level", path, n)
		}
		for _, to := range loads.FindAllStringSubmatch(body, -1) {
			if !strings.HasPrefix(to[1], "/console/") {
				t.Errorf("%s loads %s", path, to[1])
			}
		}
		if found := inline.FindString(body); found != "" {
			t.Errorf("%s has %s, which the policy forbids", path, found)
		}
		if strings.Contains(body, "<code>rm -rf") {
			t.Errorf("%s offers a client's text as a command", path)
		}
		if strings.Contains(body, "<script>alert") || strings.Contains(body, "ZgotmplZ") {
			t.Errorf("%s takes text for HTML", path)
		}
		if p := header.Get("Content-Security-Policy"); !strings.HasPrefix(p, "default-src 'self'") {
			t.Errorf("%s: policy %q", path, p)
		}
	}
}

// TestAddressesWithoutPage: what is not there is said, and a browser is led to the first page.
func TestAddressesWithoutPage(t *testing.T) {
	s := newSite(t, &fake{})
	for path, want := range map[string]int{"/console/nope": 404, "/console/docs/nope": 404,
		"/console/transactions/nope": 400, "/console/transactions?older=soon": 400,
		"/console/transactions?state=NOPE": 400, "/console/static/": 404,
		"/console/audit?action=NOPE": 400, "/console/audit?after=x": 400,
		"/console/transactions/" + id(99).String(): 404, "/console/static/console.css": 200,
		"/": 404, "/nope": 404} {
		if code, body, _ := s.do(http.MethodGet, path, nil); code != want {
			t.Errorf("%s: %d, want %d\n%s", path, code, want, body)
		}
	}
	for path, to := range map[string]string{"/": Path,
		"/console/find?q=" + id(1).String(): "/console/transactions/" + id(1).String(),
		"/console/find?q=a%26b":             "/console/transactions?label=a%26b"} {
		code, _, header := s.do(http.MethodGet, path, nil, "Accept", "text/html,*/*")
		if code != http.StatusSeeOther || header.Get("Location") != to {
			t.Errorf("%s leads to %q (%d)", path, header.Get("Location"), code)
		}
	}
}

// TestListsHaveAnEnd: a page has a bounded number of transactions, says so, and leads to the rest.
func TestListsHaveAnEnd(t *testing.T) {
	f := &fake{}
	for n := range 10_000 {
		f.all = append(f.all, ended(n+1, txn.OutcomeUnknown, txn.StateActive))
	}
	s := newSite(t, f)
	next := regexp.MustCompile(`<a rel="next" href="([^"]*)"`)
	path := "/console/transactions?label=transfer"
	for _, says := range []string{"The first 50 transactions", "The next 50 transactions"} {
		_, body, _ := s.do(http.MethodGet, path, nil)
		if n := strings.Count(body, "<tr>"); n != 51 || !strings.Contains(body, says) {
			t.Errorf("%s: %d rows, without %q", path, n, says)
		}
		found := next.FindStringSubmatch(body)
		if found == nil {
			t.Fatal(path, "leads nowhere")
		}
		path = html.UnescapeString(found[1])
	}
	if _, body, _ := s.do(http.MethodGet, "/console/", nil); strings.Count(body, "<tr>") > 20 {
		t.Error("the overview lists too much")
	}
}

// TestStandbyLeadsToTheOwner: a process that decides nothing says who does.
func TestStandbyLeadsToTheOwner(t *testing.T) {
	s := newSite(t, &fake{err: txn.Refusef(txn.ReasonStandby, "", "the owner is g1:7440")})
	for path, want := range map[string]int{"/console/": 200, "/console/transactions": 503,
		"/console/in-doubt": 503, "/console/docs": 200, "/console/coordinators": 200} {
		code, body, _ := s.do(http.MethodGet, path, nil)
		if code != want || want == 503 && !strings.Contains(body, "g1:7440") {
			t.Errorf("%s: %d\n%s", path, code, body)
		}
	}
}

// TestActs: nothing is done by looking. A form does it, with its reason, unless another site has
// sent it.
func TestActs(t *testing.T) {
	f := &fake{}
	s := newSite(t, f)
	at := "/console/transactions/" + id(1).String()
	order := url.Values{"end": {"abort"}, "etag": {"e7"}, "contradict": {"1"}, "branch": {"2"},
		"reason": {"gone"}, "operator": {"anna"}}
	for _, header := range [][]string{{"Origin", "http://elsewhere.example"}, {"Origin", "null"},
		{"Sec-Fetch-Site", "cross-site"}} {
		for _, verb := range []string{"retry", "resolve", "rollback", "forget"} {
			if code, _, _ := s.do(http.MethodPost, at+"/"+verb, order, header...); code != 403 {
				t.Errorf("%s with %v: %d", verb, header, code)
			}
		}
	}
	for path := range pages() {
		s.do(http.MethodGet, path, nil)
	}
	for _, r := range f.resolved {
		if !r.DryRun {
			t.Error("looking has forced the end of a branch")
		}
	}
	if f.retried+len(f.forgotten)+len(f.rolled) > 0 {
		t.Fatal("looking, or another site, has done something")
	}
	for verb, says := range map[string]string{"retry": "Tried again", "resolve": "Ordered",
		"rollback": "Rolled back", "forget": "Closed"} {
		code, body, _ := s.do(http.MethodPost, at+"/"+verb, order)
		if code != http.StatusOK || !strings.Contains(body, says) {
			t.Errorf("%s: %d\n%s", verb, code, body)
		}
	}
	want := txn.ResolveRequest{ID: id(1), Branch: 2, ETag: "e7", ContradictLog: true,
		Reason: "gone", Principal: "anna"}
	if got := f.resolved[len(f.resolved)-1]; got != want {
		t.Errorf("resolve %+v", got)
	}
	if f.retried != 1 || len(f.rolled) != 1 || len(f.forgotten) != 1 ||
		f.forgotten[0].Principal != "anna" {
		t.Errorf("done: %+v", f)
	}
	for _, verb := range []string{"retry", "rollback", "forget"} {
		if code, _, _ := s.do(http.MethodPost, at+"/"+verb, url.Values{}); code != 400 {
			t.Errorf("%s without a reason: %d", verb, code)
		}
	}
}

// TestCommandsAreQuoted: a shell takes any text for one word.
func TestCommandsAreQuoted(t *testing.T) {
	for _, text := range []string{evil, "", "plain", "$HOME `id` $(id) \\ \" ' \n*?~", "-n",
		"a b"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c",
			shellCommand("printf", "%s|", text, text)).CombinedOutput()
		if err != nil || string(out) != text+"|"+text+"|" {
			t.Errorf("%q became %q, %v", text, out, err)
		}
	}
	l := listFilter{Label: evil, Finished: true}
	if got := l.Command(); !strings.HasPrefix(got, "gavel tx ls --finished --label '<script>") {
		t.Error(got)
	}
}

// TestLostLogs: the coordinator does not know how a transaction of a lost log stands, and takes
// orders about it.
func TestLostLogs(t *testing.T) {
	s := newSite(t, &fake{})
	path := "/console/transactions/" + id(77).String() + "/resolve"
	if code, body, _ := s.do(http.MethodGet, path+"?end=abort", nil); code != http.StatusOK ||
		!strings.Contains(body, "ROLLBACK PREPARED") {
		t.Errorf("the dry run: %d\n%s", code, body)
	}
	form := url.Values{"end": {"abort"}, "etag": {"e7"}, "reason": {"asked"}, "contradict": {"1"}}
	if code, body, _ := s.do(http.MethodPost, path, form); code != http.StatusOK ||
		!strings.Contains(body, "The order is in the log") {
		t.Errorf("the order: %d\n%s", code, body)
	}
}

// TestActBeforeItsRecord: an act that a stalled log has not stored yet is shown as done.
func TestActBeforeItsRecord(t *testing.T) {
	late := txn.Refusef(txn.ReasonNotRecorded, "", "the log has not stored the act yet")
	s := newSite(t, &fake{err: late})
	code, body, _ := s.do(http.MethodPost, "/console/transactions/"+id(1).String()+"/retry",
		url.Values{"reason": {"bank_b is back"}})
	if code != http.StatusAccepted || !strings.Contains(body, "Done, and not on record yet") {
		t.Errorf("%d\n%s", code, body)
	}
}

// TestStrangersLearnNothing: before a browser has signed in, no page has anything of the log.
func TestStrangersLearnNothing(t *testing.T) {
	s := newSite(t, &fake{})
	if _, body, _ := s.do(http.MethodGet, Path, nil); !strings.Contains(body, "epoch") {
		t.Error("the overview does not name the epoch")
	}
	if _, body, _ := s.do(http.MethodGet, LoginPath, nil); strings.Contains(body, "epoch") {
		t.Error("the page for signing in names the epoch")
	}
}

// TestEndedHaveATime: an operator who looks for what happened at night finds it by its time.
func TestEndedHaveATime(t *testing.T) {
	one := ended(3, txn.OutcomeRolledBack, txn.StateRolledBack)
	one.Begun, one.Age = time.Date(2026, 12, 24, 2, 47, 0, 0, time.UTC), 9*time.Second
	one.Steps = stuck(1).Steps
	s := newSite(t, &fake{all: []txn.Details{one}})
	if _, body, _ := s.do(http.MethodGet, "/console/transactions?ended=1", nil); !strings.Contains(
		body, "Dec 24 02:47:09") {
		t.Error(body)
	}
}
