package guides

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/text"

	"github.com/gavel-tx/gavel/docs"
)

// root is the root of the repository.
const root = "../.."

// quotation matches an optional start of a comment line, the page, " span" and the words.
var quotation = regexp.MustCompile(`(?m)(?:^([ \t]*)(?://|#) )?\{\{([\w-]+\.md)( span)?: (.+?)\}\}`)

func readFile(t *testing.T, files fs.FS, name string) string {
	t.Helper()
	content, err := fs.ReadFile(files, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// referencePages are the pages of docs/reference whose code is tested like the code of a guide.
var referencePages = []string{"clients.md", "java-client.md",
	"python-client.md", "typescript-client.md"}

func readPage(t *testing.T, page string) string {
	t.Helper()
	if slices.Contains(referencePages, page) {
		return readFile(t, docs.Files, "reference/"+page)
	}
	return readFile(t, docs.Files, "guides/"+page)
}

// parseCode returns the fenced and indented blocks of a page, and its code within sentences.
func parseCode(page string) (blocks, spans []string) {
	source := []byte(page)
	var visit func(ast.Node)
	visit = func(n ast.Node) {
		switch n := n.(type) {
		case *ast.CodeBlock, *ast.FencedCodeBlock:
			blocks = append(blocks, strings.TrimSpace(string(n.Lines().Value(source))))
		case *ast.Text:
			if n.Parent().Kind() == ast.KindCodeSpan {
				spans = append(spans, string(n.Value(source)))
			}
		}
		for child := n.FirstChild(); child != nil; child = child.NextSibling() {
			visit(child)
		}
	}
	visit(goldmark.DefaultParser().Parse(text.NewReader(source)))
	return blocks, spans
}

// findCode returns the code that a match of quotation names. Code that equals the words is
// preferred to code that contains them.
func findCode(t *testing.T, match []string) string {
	t.Helper()
	page, isSpan, words := match[2], match[3] != "", match[4]
	found, spans := parseCode(readPage(t, page))
	if isSpan {
		found = spans
	}
	if slices.Contains(found, words) {
		return words
	}
	found = slices.DeleteFunc(found, func(s string) bool { return !strings.Contains(s, words) })
	if len(found) != 1 {
		t.Fatalf("%s must match once (got %q)", strings.TrimSpace(match[0]), found)
	}
	return found[0]
}

// readQuotedBlocks returns the blocks that this folder quotes, by page.
func readQuotedBlocks(t *testing.T) map[string][]string {
	t.Helper()
	quoted, files := map[string][]string{}, os.DirFS(".")
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || name == "doc.go" {
			return err
		}
		for _, match := range quotation.FindAllStringSubmatch(readFile(t, files, name), -1) {
			quoted[match[2]] = append(quoted[match[2]], findCode(t, match))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return quoted
}

func TestEveryBlockIsQuoted(t *testing.T) {
	pages, err := fs.Glob(docs.Files, "guides/*.md")
	if err != nil {
		t.Fatal(err)
	}
	quoted, exempted := readQuotedBlocks(t), make([]int, len(exemptions))
	for _, file := range append(pages, referencePages...) {
		page := path.Base(file)
		blocks, _ := parseCode(readPage(t, page))
		for _, block := range blocks {
			i := slices.IndexFunc(exemptions, func(e exemption) bool {
				return e.page == page && strings.Contains(block, e.words)
			})
			switch {
			case slices.Contains(quoted[page], block):
			case i >= 0:
				exempted[i]++
			default:
				t.Errorf("no test runs this block of %s; see doc.go:\n%s", page, block)
			}
		}
	}
	for i, e := range exemptions {
		if exempted[i] != e.blocks {
			t.Errorf("%s: %d blocks are exempt, want %d. Check that the reason holds for each: %s",
				e.page, exempted[i], e.blocks, e.reason)
		}
	}
}

func TestParserFindsEveryKindOfCode(t *testing.T) {
	blocks, spans := parseCode("Run `a`:\n\n    b\n\n```go\nc\n\td\n```\n\n1. Then:\n\n       e\n")
	if !slices.Equal(blocks, []string{"b", "c\n\td", "e"}) || !slices.Equal(spans, []string{"a"}) {
		t.Errorf("got the blocks %q and the spans %q", blocks, spans)
	}
}

// readSource reads a file of the repository.
func readSource(t *testing.T, name string) string {
	t.Helper()
	return readFile(t, os.DirFS(root), name)
}
