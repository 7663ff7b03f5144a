package console

import (
	"io/fs"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/docs"
)

// TestDocsLeadSomewhere: every link of the docs, and of the other pages to the docs, has its page
// and its heading.
func TestDocsLeadSomewhere(t *testing.T) {
	s := newSite(t, &fake{})
	names, err := fs.Glob(docs.Files, "*.md")
	if err != nil {
		t.Fatal(err)
	}
	nested, err := fs.Glob(docs.Files, "*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for path := range pages() {
		_, all[path], _ = s.do(http.MethodGet, path, nil)
	}
	for _, name := range append(names, nested...) {
		name = strings.TrimSuffix(name, ".md")
		_, all["/console/docs/"+name], _ = s.do(http.MethodGet, "/console/docs/"+name, nil)
	}
	link := regexp.MustCompile(`<a [^>]*href="((?:/console/docs[^"#]*)?)(#[^"]*)?"`)
	for from, body := range all {
		for _, to := range link.FindAllStringSubmatch(body, -1) {
			path := to[1]
			if path == "" {
				path = from
			}
			if target, ok := all[path]; !ok {
				t.Errorf("%s leads to %s, which is not there", from, path)
			} else if to[2] != "" && !strings.Contains(target, ` id="`+to[2][1:]+`"`) {
				t.Errorf("%s leads to %s%s, which is not there", from, path, to[2])
			}
		}
	}
}

// TestRender: the first heading is the title, raw HTML is left out, and files that the program
// lacks are at the source.
func TestRender(t *testing.T) {
	title, m, err := renderMarkdown("guides", []byte("# The `x`\n\n## A b\n\n"+
		"[s](../../SECURITY.md#a) [o](../concepts.md#b) "+
		"[e](https://example.org)<script>1</script>\n"))
	body := string(m.HTML)
	if err != nil || title != "The x" || len(m.Headings) != 1 || m.Headings[0].ID != "a-b" {
		t.Errorf("%q %+v %v", title, m, err)
	}
	for _, want := range []string{`href="` + repositoryURL + `SECURITY.md#a"`,
		`href="/console/docs/concepts#b"`, `href="https://example.org"`} {
		if !strings.Contains(body, want) {
			t.Errorf("no %s in %s", want, body)
		}
	}
	if strings.Contains(body, "<script") || strings.Contains(body, "<h1") {
		t.Error(body)
	}
}

func TestLinksReachHeadingsWithUnderscores(t *testing.T) {
	_, m, err := renderMarkdown("guides", []byte("## LOG_FULL\n\n[a](#log_full) "+
		"[b](../reference/errors.md#log_full) [c](../../SECURITY.md#log_full)\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`id="log-full"`, `href="#log-full"`,
		`href="/console/docs/reference/errors#log-full"`, `SECURITY.md#log_full"`} {
		if !strings.Contains(string(m.HTML), want) {
			t.Errorf("no %s in %s", want, m.HTML)
		}
	}
}
