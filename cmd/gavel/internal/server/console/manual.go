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

// chapter is an entry of the contents.
type chapter struct{ Name, Title, About string }

// Link is the page of the chapter.
func (c chapter) Link() string { return "/console/docs/" + c.Name }

// chapters are the pages of the docs, those for operators first.
func chapters() []chapter {
	return []chapter{
		{"getting-started", "Getting started", "a transfer, then a crash in the middle of many"},
		{"setup", "Set-up", "from your own databases to a coordinator, by gavel init"},
		{"when-to-use", "When to use gavel", "the price of two-phase commit, and the alternatives"},
		{"operations", "Operations", "transactions that wait; alerts with a cure for each; backup"},
		{"errors", "Errors", "every error: what it means for the data, and what to do"},
		{"configuration", "Configuration", "every flag and setting"},
		{"input", "Forms of input", "how to write values, URLs, files and JSON requests"},
		{"availability", "Availability", "one coordinator or three; what survives which failure"},
		{"replicas", "Replicas", "three replicas of an application, and no server"},
		{"security", "Security", "a secured coordinator in ten minutes; who may do what"},
		{"consistency", "Consistency", "strong, weak and eventual reads, and what each costs"},
		{"messages", "Messages", "to Kafka, NATS and HTTP, in the same commit"},
		{"databases", "Databases", "poolers, standbys, managed servers"},
		{"limits", "Limits", "every limit, and what is not promised"},
		{"install", "Install", "packages and the systemd service"},
		{"go", "Go", "the SDK, by task"},
		{"groups", "Group transactions", "many transfers in one commit"},
		{"libraries", "Libraries", "data libraries, web frameworks and tools that work with gavel"},
		{"languages", "Other languages", "SQL and JSON from anywhere"},
		{"adapters", "Adapters", "how your own service or database takes part"},
		{"clients", "Clients", "what a client in another language owes"},
		{"kv", "Key-value store", "the embedded store"},
		{"design", "Design", "how it works, and why"},
		{"performance", "Performance", "where the time goes"},
		{"bench", "Benchmarks", "what a commit costs"},
		{"testing", "Testing", "which test could falsify which promise"},
		{"promises", "Promises", "each promise with its tests and mutants"},
	}
}

func (c *Console) showDocsIndex(*http.Request) (view, error) {
	return view{Title: "Docs", Section: "Docs", Template: "docs", Still: true,
		Body: chapters()}, nil
}

// manualPage is a page of the docs of this version.
type manualPage struct {
	HTML     template.HTML
	Headings []heading
}

type heading struct{ ID, Text string }

func (c *Console) showManual(r *http.Request) (view, error) {
	page, err := docs.Files.ReadFile(strings.TrimSuffix(r.PathValue("page"), ".md") + ".md")
	if err != nil {
		return view{}, errNotFound
	}
	title, m, err := renderMarkdown(page)
	return view{Title: title, Section: "Docs", Template: "manual", Still: true, Body: m}, err
}

// renderMarkdown makes HTML of a page. Its first heading becomes the title.
func renderMarkdown(page []byte) (title string, m manualPage, err error) {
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
			n.Destination = []byte(rewriteLink(string(n.Destination)))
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
func rewriteLink(link string) string {
	if strings.Contains(link, "://") || strings.HasPrefix(link, "#") {
		return link
	}
	file, anchor, found := strings.Cut(link, "#")
	if found {
		anchor = "#" + anchor
	}
	if _, err := docs.Files.Open(file); err == nil {
		return "/console/docs/" + strings.TrimSuffix(file, ".md") + anchor
	}
	return repositoryURL + strings.TrimPrefix(path.Join("/docs", file), "/") + anchor
}

// imageHandler serves the pictures of the docs.
func imageHandler() http.Handler {
	return http.StripPrefix("/console/docs/", http.FileServerFS(docs.Files))
}
