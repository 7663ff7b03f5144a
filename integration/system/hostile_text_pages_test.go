//go:build integration || soak

package system

import (
	"encoding/json"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"
)

// pageReader goes through the pages of a console.
type pageReader struct {
	t *testing.T
	// get asks for a page, and returns its status and text.
	get func(t *testing.T, path string) (int, string)
	// seen are the pages that were read, and text is that of all of them.
	seen map[string]bool
	text strings.Builder
	// most bounds how many pages are read.
	most int
	// commands are those that pages offer for copying.
	commands map[string]bool
}

func newPageReader(t *testing.T, get func(*testing.T, string) (int, string)) *pageReader {
	return &pageReader{t: t, get: get, seen: map[string]bool{}, commands: map[string]bool{},
		most: 400}
}

// TestTextsInPages reads every page of the console, also with the texts in its address.
func TestTextsInPages(t *testing.T) {
	t.Parallel()
	s, resources := startWithHostileResources(t, false)
	ids := s.sendTexts(t, resources)
	s.checkProbes(t)
	s.checkJSON(t)
	r := newPageReader(t, s.get)
	r.read("/console/")
	for _, id := range ids {
		r.read("/console/transactions/" + id.String())
		r.read("/console/transactions/" + id.String() + "/resolve?end=abort")
	}
	for _, n := range nastyTexts() {
		if n.printable() && !strings.Contains(r.text.String(), n.text) {
			t.Errorf("no page shows %s", n.name)
		}
		escaped := url.QueryEscape(n.text)
		for _, page := range []string{"transactions?label=", "transactions?state=",
			"transactions?older=", "transactions?resource=", "transactions?after=",
			"transactions?ended=1&label=", "find?q=", "transactions/" + ids[0].String() +
				"/resolve?end=abort&branch="} {
			r.read("/console/" + page + escaped)
		}
		r.read("/console/transactions/" + url.PathEscape(n.text))
		r.read("/console/docs/" + url.PathEscape(n.text))
	}
	commands := r.words()
	for _, n := range nastyTexts() {
		if n.printable() && !slices.ContainsFunc(commands, func(words []string) bool {
			return slices.Equal(words,
				[]string{"gavel", "tx", "ls", "--label", n.text, "--coordinator", s.grpc})
		}) {
			t.Errorf("no command lists the transactions with the label of %s", n.name)
		}
	}
	for _, words := range commands {
		s.checkCommand(t, words)
	}
}

// read reads a page, and those to which it leads.
func (r *pageReader) read(path string) {
	path, _, _ = strings.Cut(path, "#")
	if r.seen[path] || len(r.seen) == r.most || !strings.HasPrefix(path, "/console/") ||
		strings.HasPrefix(path, "/console/static/") || strings.HasSuffix(path, ".svg") {
		return
	}
	r.seen[path] = true
	code, body := r.get(r.t, path)
	if code >= 500 && code != 503 {
		r.t.Errorf("%s: %d", path, code)
	}
	checkSigns(r.t, path, body)
	doc, err := html.Parse(strings.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	var links []string
	for n := range doc.Descendants() {
		switch n.Type {
		case html.TextNode:
			r.text.WriteString(n.Data + "\n")
		case html.ElementNode:
			links = append(links, r.checkElement(path, n)...)
		}
	}
	for _, link := range links {
		r.read(link)
	}
}

// checkElement fails the test if a text became part of the structure of a page. It returns where
// the element leads.
func (r *pageReader) checkElement(path string, n *html.Node) (links []string) {
	if strings.Contains(n.Data, mark) || n.Data == "script" && n.FirstChild != nil {
		r.t.Errorf("%s has the element %s", path, n.Data)
	}
	if n.Data == "code" && attribute(n.Parent, "aria-label") == "Command" {
		r.commands[n.FirstChild.Data] = true
	}
	for _, a := range n.Attr {
		if strings.Contains(a.Key, mark) || strings.HasPrefix(a.Key, "on") || a.Key == "style" {
			r.t.Errorf("%s: %s has the attribute %s", path, n.Data, a.Key)
		}
		if !slices.Contains([]string{"href", "src", "action"}, a.Key) {
			continue
		}
		to, err := url.Parse(a.Val)
		manual := strings.HasPrefix(path, "/console/docs")
		if err != nil || to.Scheme+to.Host != "" && !manual {
			r.t.Errorf("%s leads to %s", path, a.Val)
		}
		if a.Key == "href" && n.Data == "a" && !manual {
			links = append(links, a.Val)
		}
	}
	return links
}

func attribute(n *html.Node, key string) string {
	for _, a := range n.Attr {
		if a.Key == key {
			return a.Val
		}
	}
	return ""
}

// words are the commands as a shell takes them apart. It runs nothing: a word of a text that got
// out of its quotes finds no program.
func (r *pageReader) words() (all [][]string) {
	r.t.Helper()
	for text := range r.commands {
		cmd := exec.CommandContext(r.t.Context(), "/bin/sh", "-c",
			"set -- "+text+"\nprintf '%s\\0' \"$@\"")
		cmd.Env = []string{"PATH=/nonexistent"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			r.t.Errorf("a shell does not take %s: %v, %s", text, err, out)
		}
		words := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
		all = append(all, words)
	}
	return all
}

// checkCommand fails the test unless the command is one of gavel, whose words mean what they say,
// or a call of the API.
func (s *tlsClient) checkCommand(t *testing.T, words []string) {
	t.Helper()
	switch words[0] {
	case "curl":
		i := slices.Index(words, "-d")
		if i < 0 || !json.Valid([]byte(words[i+1])) {
			t.Errorf("%q sends no JSON", words)
		}
	case "gavel":
		if words[1] != "resource" {
			return
		}
		// The resource is drained, whatever its name looks like.
		at := slices.Index(words, "--coordinator")
		if at < 0 {
			t.Fatalf("%q names no coordinator", words)
		}
		args := slices.Concat(words[1:3], formatTLSFlags(s.files), words[3:])
		others := slices.Concat(words[:at], words[at+2:])
		name := others[len(others)-1]
		if got := runGavel(t, args...); got.code != 0 || !strings.Contains(got.out, name) ||
			strings.Contains(got.out, "Usage") {
			t.Errorf("%q: %+v", words, got)
		}
	default:
		t.Errorf("a page offers the command %q", words)
	}
}
