package console

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestIncidentHasCommandAndFoldedDetails(t *testing.T) {
	_, body, _ := newSite(t, &fake{}).do(http.MethodGet, Path, nil)
	for _, want := range []string{"3 things need you.", "bank_b is not available (noticed ",
		`data-copy="gavel tx show ` + id(2).String() + `"`, "operations/runbooks#gavelresourcedown",
		`class="used wait"`, "<summary>Details</summary><p>" + html.EscapeString(evil)} {
		if !strings.Contains(body, want) {
			t.Errorf("the overview lacks %q:\n%s", want, body)
		}
	}
}

func TestBranchesOfNormalTrafficAreNotInDoubt(t *testing.T) {
	s := newSite(t, &fake{all: []txn.Details{}})
	s.resources = s.resources[:1]
	s.resources[0].Used, s.resources[0].InDoubt = 4, 4
	count := regexp.MustCompile(`<dt>in doubt</dt><dd>(?:<a [^>]*>)?(\d+)`)
	for overdue, want := range []string{"0", "1"} {
		s.resources[0].Overdue = overdue
		for _, path := range []string{Path, "/console/resources"} {
			_, body, _ := s.do(http.MethodGet, path, nil)
			if found := count.FindStringSubmatch(body); found == nil || found[1] != want {
				t.Errorf("%s shows %q in doubt, want %s", path, found, want)
			}
		}
	}
}
