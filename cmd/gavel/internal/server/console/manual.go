package console

import (
	"bytes"
	"fmt"
	"html/template"
	"net/http"
	"path"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"
	"github.com/yuin/goldmark/text"

	"github.com/gavel-tx/gavel/docs"
)

// repositoryURL is where files are that the pages of the docs lead to, and the program does not
// have.
const repositoryURL = "https://github.com/gavel-tx/gavel/blob/main/"

// docsPath is the address of the manual's index.
const docsPath = "/console/docs"

func (c *Console) showDocsIndex(*http.Request) (view, error) {
	v, err := loadManualPage("README")
	v.Title, v.Template = "Docs", "docs"
	return v, err
}

// manualPage is a page of the docs of this version.
type manualPage struct {
	HTML     template.HTML
	Headings []heading
}

type heading struct{ ID, Text string }

func (c *Console) showManual(r *http.Request) (view, error) {
	return loadManualPage(strings.TrimSuffix(r.PathValue("page"), ".md"))
}

func loadManualPage(name string) (view, error) {
	page, err := docs.Files.ReadFile(name + ".md")
	if err != nil {
		return view{}, errNotFound
	}
	title, m, err := renderMarkdown(path.Dir(name), page)
	return view{Title: title, Section: "Docs", Template: "manual", Still: true, Body: m}, err
}

// renderMarkdown converts a page in the manual's folder dir. Its first heading becomes the title.
func renderMarkdown(dir string, page []byte) (title string, m manualPage, err error) {
	// By default the cells of tables have styles, which the policy of the pages forbids.
	table := extension.NewTable(
		extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))
	md := goldmark.New(goldmark.WithExtensions(table),
		goldmark.WithParserOptions(parser.WithAutoHeadingID()))
	doc := md.Parser().Parse(text.NewReader(page))
	var first ast.Node
	err = ast.Walk(doc, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}
		switch n := n.(type) {
		case *ast.Link:
			n.Destination = []byte(rewriteLink(dir, string(n.Destination)))
			if n.Parent().Parent().Kind() == ast.KindListItem && n.PreviousSibling() == nil {
				n.SetAttributeString("data-entry", "") // The keyboard steps through these links.
			}
		case *ast.RawHTML: // The renderer omits an anchor, so its table cell gets the id.
			if id, ok := bytes.CutPrefix(n.Segments.Value(page), []byte(`<a id="`)); ok {
				n.Parent().SetAttributeString("id", bytes.TrimSuffix(id, []byte(`">`)))
			}
		case *ast.Image:
			n.Destination = []byte(rewriteLink(dir, string(n.Destination)))
		case *ast.Heading:
			words := plainText(n, page)
			if n.Level == 1 && first == nil {
				first, title = n, words
			}
			if id, ok := n.AttributeString("id"); ok && n.Level == 2 {
				m.Headings = append(m.Headings, heading{string(id.([]byte)), words})
			}
		}
		return ast.WalkContinue, nil
	})
	if err != nil {
		return "", m, err
	}
	if first != nil {
		first.Parent().RemoveChild(first.Parent(), first)
	}
	var out bytes.Buffer
	if err := md.Renderer().Render(&out, page, doc); err != nil {
		return "", m, fmt.Errorf("render the page: %w", err)
	}
	// The pages are part of this program, and goldmark leaves out raw HTML.
	m.HTML = template.HTML(scrollReplacer.Replace(out.String()))
	return title, m, nil
}

// scrollReplacer lets the keyboard move what is wider than a phone. In text, a < is written
// otherwise.
var scrollReplacer = strings.NewReplacer("<pre>", `<pre tabindex="0">`,
	"<table>", `<div class="scroll" tabindex="0"><table>`, "</table>", "</table></div>")

// plainText is the text of a heading.
func plainText(n ast.Node, page []byte) string {
	var out strings.Builder
	for c := n.FirstChild(); c != nil; c = c.NextSibling() {
		if t, ok := c.(*ast.Text); ok {
			out.Write(t.Value(page))
		} else {
			out.WriteString(plainText(c, page))
		}
	}
	return out.String()
}

// rewriteLink leads a link of the docs to the page here, or to the source if the program lacks the
// file.
func rewriteLink(dir, link string) string {
	if strings.Contains(link, "://") {
		return link
	}
	file, anchor, found := strings.Cut(link, "#")
	if found {
		anchor = "#" + anchor
	}
	// Links use GitHub's heading ids. GitHub keeps an underscore, and goldmark writes a hyphen.
	localAnchor := strings.ReplaceAll(anchor, "_", "-")
	if file == "" {
		return localAnchor
	}
	file = path.Join(dir, file)
	if _, err := docs.Files.Open(file); err == nil {
		return docsPath + "/" + strings.TrimSuffix(file, ".md") + localAnchor
	}
	return repositoryURL + strings.TrimPrefix(path.Join("/docs", file), "/") + anchor
}

// imageHandler serves a picture of the docs.
func imageHandler(name string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeFileFS(w, r, docs.Files, name)
	})
}
