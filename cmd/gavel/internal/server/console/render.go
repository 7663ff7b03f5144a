package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

//go:embed pages static
var files embed.FS

// view is a page without its frame.
type view struct {
	// Title is the heading, and Section the entry of the navigation that is current.
	Title, Section string
	// Template is the name of its file in pages.
	Template string
	// Still: the page does not refresh itself, because an operator fills it in or reads it.
	Still bool
	// Status is that of the answer. Defaults to 200.
	Status int
	Body   any
	// Redirect, if set, is the address of the page to show instead.
	Redirect string
}

// layout is what pages/frame.html shows around a view.
type layout struct {
	view

	Site    Site
	Version string
	// User is the name that the browser has proven, and Token: it did so by a token.
	User  string
	Token bool

	Sections []navItem
	// Assets has a new value whenever a file of static changes.
	Assets string
}

// Pulse is the address at which a page that does not refresh itself asks whether the coordinator
// still answers its reader.
func (l layout) Pulse() string {
	if l.Template == "login" {
		return LoginPath
	}
	return pulsePath
}

// IsTimeless reports whether the page stays true without the coordinator. Such a page is not
// dimmed: an operator needs the manual most while the coordinator is down.
func (l layout) IsTimeless() bool { return l.Section == "Docs" || l.Template == "login" }

const pulsePath = "/console/pulse"

func handlePulse(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
}

type navItem struct {
	Name, Link string
	Current    bool
}

func navItems(current string) []navItem {
	all := []navItem{
		{Name: "Overview", Link: "/console/"},
		{Name: "Transactions", Link: "/console/transactions"},
		{Name: "In doubt", Link: "/console/in-doubt"},
		{Name: "Messages", Link: "/console/messages"},
		{Name: "Locks", Link: "/console/locks"},
		{Name: "Resources", Link: "/console/resources"},
		{Name: "Coordinators", Link: "/console/coordinators"},
		{Name: "Audit", Link: "/console/audit"},
		{Name: "Docs", Link: "/console/docs"},
	}
	for i := range all {
		all[i].Current = all[i].Name == current
	}
	return all
}

// parseTemplates returns each page with the frame around it.
func parseTemplates(completeCommand func(string) string) map[string]*template.Template {
	functions := template.FuncMap{"span": formatDuration, "tone": stateClass, "advice": parseAdvice,
		"lines": splitLines, "plural": pluralize, "drain": drainCommand, "explain": describeCheck,
		"number": formatCount[int], "percent": percentUsed, "mark": stateSymbol,
		"trackBox": trackViewBox, "words": formatWords, "chip": formatChip, "cause": describeCause,
		"outcome": describeOutcome, "prose": formatProse, "change": formatChange,
		"slotsTone": slotsClass, "complete": completeCommand}
	shared := template.Must(template.New("").Funcs(functions).ParseFS(files, "pages/frame.html",
		"pages/parts.html", "pages/charts.html"))
	names, err := fs.Glob(files, "pages/*.html")
	if err != nil {
		panic(err)
	}
	all := map[string]*template.Template{}
	for _, name := range names {
		all[strings.TrimSuffix(strings.TrimPrefix(name, "pages/"), ".html")] = template.Must(
			template.Must(shared.Clone()).ParseFS(files, name))
	}
	return all
}

// hashAssets names the state of the files in static.
func hashAssets() string {
	sum := sha256.New()
	err := fs.WalkDir(files, "static", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		body, err := files.ReadFile(name)
		sum.Write(body)
		return err
	})
	if err != nil {
		panic(err)
	}
	return hex.EncodeToString(sum.Sum(nil)[:6])
}

// staticHandler serves the files that pages name, with the digest in the query: a browser may keep
// them.
func staticHandler() http.Handler {
	serve := http.StripPrefix("/console/", http.FileServerFS(files))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Cache-Control", "max-age=86400")
		serve.ServeHTTP(w, r)
	})
}

// pageTimeout limits how long a page waits for what it shows. The page then says what did not
// answer.
const pageTimeout = 3 * time.Second

// pageHandler serves what a function makes of a request, or why it cannot.
func (c *Console) pageHandler(build func(*http.Request) (view, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
			defer cancel()
			r = r.WithContext(ctx)
		}
		v, err := build(r)
		if err != nil {
			v = errorView(r, err)
		}
		if v.Redirect != "" {
			http.Redirect(w, r, v.Redirect, http.StatusSeeOther)
			return
		}
		// A refresh would replace the answer to a form by another page.
		v.Still = v.Still || r.Method == http.MethodPost
		ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
		defer cancel()
		f := layout{view: v, Site: c.cfg.Site(ctx), Version: c.cfg.Version,
			Sections: navItems(v.Section), Assets: c.assetDigest}
		if f.User = coordinator.CallerOf(r.Context()).Name; f.User != "" {
			_, err := r.Cookie(CookieName)
			f.Token = err == nil
		}
		var body bytes.Buffer
		if err := c.templates[v.Template].ExecuteTemplate(&body, "frame", f); err != nil {
			http.Error(w, "this page cannot be shown: "+err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		if v.Status != 0 {
			w.WriteHeader(v.Status)
		}
		// A client that has gone needs no answer.
		_, _ = io.WriteString(w, ui.Sanitize(body.String()))
	})
}

// errNotFound is for an address without a page.
var errNotFound = errors.New("there is no page at this address")

func showNotFound(*http.Request) (view, error) { return view{}, errNotFound }

// errorPage is the body of a page that says why another one cannot be shown.
type errorPage struct {
	Text string
	// Back leads to a page that can.
	Back string
}

// errorView is the page for an error. The methods' own texts say what it means and what to do.
func errorView(r *http.Request, err error) view {
	v := view{Title: "Refused", Template: "refused", Status: http.StatusConflict,
		Body: errorPage{Text: errorText(err), Back: backLink(r)}}
	code := status.Code(err)
	switch {
	case errors.Is(err, errNotFound):
		v.Title, v.Status = "Not found", http.StatusNotFound
	case code == codes.NotFound:
		v.Title, v.Status = "Not found", http.StatusNotFound
	case code == codes.PermissionDenied, code == codes.Unauthenticated:
		v.Title, v.Status = "Not allowed", http.StatusForbidden
		v.Body = errorPage{Text: errorText(err), Back: LoginPath}
	case code == codes.InvalidArgument:
		v.Title, v.Status = "Not understood", http.StatusBadRequest
	case wire.ReasonOf(err) == string(txn.ReasonNotRecorded):
		v.Title, v.Status = "Done, and not on record yet", http.StatusAccepted
	case wire.ReasonOf(err) == string(txn.ReasonStandby):
		v.Title, v.Status = "This is a standby coordinator", http.StatusServiceUnavailable
	case code == codes.Unavailable, code == codes.DeadlineExceeded, code == codes.Canceled,
		code == codes.Internal, code == codes.ResourceExhausted:
		v.Title, v.Status = "No answer", http.StatusServiceUnavailable
	}
	return v
}

// backLink is the transaction that a request is about, or the overview.
func backLink(r *http.Request) string {
	if id, err := parseID(r.PathValue("id")); err == nil {
		return "/console/transactions/" + id.String()
	}
	return Path
}

// errorText is the text of an error as the methods return it.
func errorText(err error) string {
	text := status.Convert(err).Message()
	if text == "" {
		text = err.Error()
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

func parseID(text string) (txn.ID, error) {
	id, err := txn.ParseID(strings.TrimSpace(text))
	if err != nil {
		return id, wire.Status(txn.Refusef(txn.ReasonInvalid, "", "%v", err))
	}
	return id, nil
}

func pluralize(n int, one, many string) string {
	if n == 1 {
		return fmt.Sprintf("1 %s", one)
	}
	return fmt.Sprintf("%s %s", formatCount(n), many)
}
