package console

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/net/html"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// everyKind returns transactions that have, between them, each state, outcome, plan and cause.
func everyKind() []txn.Details {
	all := []txn.Details{stuck(1)}
	for i := range 12 {
		d := ended(len(all)+1, txn.Outcome(i%8), txn.State(1+i%10))
		d.Plan, d.Branches[0].State = txn.Plan(i%6), txn.BranchState(1+i%8)
		all = append(all, d)
	}
	for _, e := range wire.Catalogue() {
		if e.Rollback {
			d := ended(len(all)+1, txn.OutcomeRolledBack, txn.StateRolledBack)
			d.Cause, d.Reason = txn.Cause(e.Word), ""
			all = append(all, d)
		}
	}
	return all
}

var machineWord = regexp.MustCompile("\\b[A-Z]+(_[A-Z]+)+\\b|`")

// readPage returns the text of a page that is not code, and where its links lead.
func readPage(t *testing.T, body string) (text string, links []string) {
	t.Helper()
	doc, err := html.Parse(strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for n := range doc.Descendants() {
		if n.Type == html.TextNode && n.Parent.Data != "code" {
			text += n.Data + "\n"
		}
		for _, a := range n.Attr {
			if n.Data == "a" && a.Key == "href" {
				link, _, _ := strings.Cut(a.Val, "#")
				links = append(links, link)
			}
		}
	}
	return text, links
}

// TestPagesHaveNoEnumNamesOrBackticks follows every link. It leaves out the manual, which documents
// the names.
func TestPagesHaveNoEnumNamesOrBackticks(t *testing.T) {
	s := newSite(t, &fake{all: everyKind()})
	queue, seen := []string{Path, LoginPath, "/console/nope"}, map[string]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		path := queue[0]
		if seen[path] || !strings.HasPrefix(path, Path) || strings.HasPrefix(path, Path+"docs/") {
			continue
		}
		seen[path] = true
		code, body, _ := s.do(http.MethodGet, path, nil)
		text, links := readPage(t, body)
		if found := machineWord.FindAllString(text, -1); found != nil || code == 500 {
			t.Errorf("%s (%d) shows %q", path, code, found)
		}
		queue = append(queue, links...)
	}
	for _, d := range s.all {
		if !seen["/console/transactions/"+d.ID.String()] {
			t.Errorf("no link leads to %s", d.ID)
		}
	}
}

func TestRefusalsAreInWords(t *testing.T) {
	s := newSite(t, &fake{err: txn.Refusef(txn.ReasonAlreadyDecided, "",
		"the outcome is HEURISTIC_MIXED; run `gavel tx show <ID>`")})
	_, body, _ := s.do(http.MethodGet, "/console/transactions", nil)
	if !strings.Contains(body, "is heuristic mixed; run <code>gavel tx show &lt;ID&gt;</code>") {
		t.Error(body)
	}
}

func TestEachCauseHasItsWords(t *testing.T) {
	for _, e := range wire.Catalogue() {
		if e.Rollback && describeCause(txn.Cause(e.Word)) == formatWords(e.Word) {
			t.Errorf("describeCause does not know %s", e.Word)
		}
	}
}
