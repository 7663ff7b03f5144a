// Package console is what a coordinator shows to a browser, at its HTTP address:
//
//	/console/                         rates, resources, what needs an operator
//	/console/transactions             those that run, or have ended lately, by filter
//	/console/transactions/ID          one: its timeline, why it waits, what to do
//	/console/transactions/ID/resolve  and retry, rollback, forget: first a dry run, then the act
//	/console/in-doubt                 what is prepared at each resource, with the log's verdict
//	/console/messages                 what waits in each outbox; below it retry and drop
//	/console/locks                    named locks, with holders and queues
//	/console/audit                    what operators have done
//	/console/resources, coordinators, docs
//
// Pages are HTML that needs no script to be read, and ask no other address for anything. They call
// the methods of [server.Server], as `gavel tx` does, so they show and may do the same.
//
// Text of users, such as labels and errors of databases, is text here: html/template escapes it in
// pages and drawings, and [quote] in the commands that a page offers for copying.
//
// # Usage
//
//	c := console.New(console.Config{API: api, …})
//	mux.Handle(console.Path, web.Pages(c, options))
//	mux.Handle(console.Root, console.RootHandler())
//	…
//	c.Close()
package console

import (
	"context"
	"html/template"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
)

const (
	// Path is the pattern under which to mount the console.
	Path = "/console/"
	// Root is the pattern for [RootHandler].
	Root = "/{$}"
)

// Config is what the console shows.
type Config struct {
	// API has the methods that the pages call.
	API *server.Server
	// Metrics has those of the coordinator.
	Metrics prometheus.Gatherer
	// Health returns the verdict on the coordinator.
	Health func() health.Report
	// Checks returns the lines of /readyz.
	Checks func(context.Context) []serve.Check
	// Prepared lists what is prepared at each resource, at most so many branches of each.
	Prepared func(ctx context.Context, limit int) ([]coordinator.Prepared, error)
	// Outboxes and Locks are what the pages of these names show. Nil: the page is not found.
	Outboxes Outboxes
	Locks    Locks
	// Site describes the coordinators of the log.
	Site func(context.Context) Site
	// Proves returns an error for a token that proves no name. Nil: there are no tokens.
	Proves func(ctx context.Context, token string) error
	// CompleteCommand adds the flags with which a command reaches this coordinator. Defaults to
	// adding none.
	CompleteCommand func(line string) string
	// KnownDatabases are the resources whose URLs a command finds through those flags.
	KnownDatabases []string
	// Version is that of this program.
	Version string
	// TLS: the console is served by TLS.
	TLS bool
	// Now returns the time. Defaults to time.Now.
	Now func() time.Time
}

// Site is what a coordinator knows of the coordinators of its log.
type Site struct {
	// Log is the id of the log, and Place its directory or address.
	Log, Place string
	// Shared: the log is in PostgreSQL or etcd, so other coordinators can take it over.
	Shared bool
	// Owns: this process decides transactions. Epoch is that of the owner.
	Owns  bool
	Epoch uint64
	// Owner is the address of the owner, and GRPC and HTTP are those of this process.
	Owner, GRPC, HTTP string
	// Standbys are the addresses of those that this process knows, as its owner.
	Standbys []string
	// LostStandbys has the time since each lost standby was last connected, by address.
	LostStandbys map[string]time.Duration
	// Problem says why the owner is not known.
	Problem string
	// Unopened is set at a coordinator that cannot open its log, and only says why.
	Unopened *Unopened
}

// Unopened says why a log cannot be opened, what that means for the data, and what to do.
type Unopened struct{ Why, Data, Do string }

// Console serves the pages. It is safe for concurrent use.
type Console struct {
	cfg   Config
	admin *server.Admin
	rates *metricHistory
	mux   *http.ServeMux
	// templates has the pages by name, and assetDigest is the digest of the files that they use.
	templates   map[string]*template.Template
	assetDigest string
}

// New makes a console, which measures rates until Close.
func New(cfg Config) *Console {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.CompleteCommand == nil {
		cfg.CompleteCommand = func(line string) string { return line }
	}
	c := &Console{cfg: cfg, admin: cfg.API.Admin(), mux: http.NewServeMux(),
		templates: parseTemplates(cfg.CompleteCommand), assetDigest: hashAssets()}
	c.rates = startSampling(cfg.Metrics, cfg.Now)
	c.registerRoutes()
	return c
}

// Close waits for the last measurement.
func (c *Console) Close() { c.rates.close() }

func (c *Console) registerRoutes() {
	for pattern, page := range map[string]func(*http.Request) (view, error){
		"GET /console/{$}":                         c.showOverview,
		"GET /console/transactions":                c.showTransactions,
		"GET /console/transactions/{id}":           c.showTransaction,
		"GET /console/transactions/{id}/retry":     c.previewRetry,
		"POST /console/transactions/{id}/retry":    c.submitRetry,
		"GET /console/transactions/{id}/resolve":   c.previewResolve,
		"POST /console/transactions/{id}/resolve":  c.submitResolve,
		"GET /console/transactions/{id}/rollback":  c.previewRollback,
		"POST /console/transactions/{id}/rollback": c.submitRollback,
		"GET /console/transactions/{id}/forget":    c.previewForget,
		"POST /console/transactions/{id}/forget":   c.submitForget,
		"GET /console/in-doubt":                    c.showInDoubt,
		"GET /console/messages":                    c.showMessages,
		"GET /console/messages/{verb}":             c.previewMessageAct,
		"POST /console/messages/{verb}":            c.submitMessageAct,
		"GET /console/locks":                       c.showLocks,
		"GET /console/resources":                   c.showResources,
		"GET /console/coordinators":                c.showCoordinators,
		"GET /console/audit":                       c.showAudit,
		"GET /console/docs":                        c.showDocsIndex,
		"GET /console/docs/{page...}":              c.showManual,
		"GET /console/login":                       c.showLogin,
		"GET /console/":                            showNotFound,
	} {
		c.mux.Handle(pattern, c.pageHandler(page))
	}
	c.mux.Handle("GET /console/find", c.pageHandler(c.showSearch))
	c.mux.HandleFunc("GET "+pulsePath, handlePulse)
	c.mux.HandleFunc("POST /console/login", c.signIn)
	c.mux.HandleFunc("POST /console/logout", c.signOut)
	c.mux.Handle("GET /console/static/", staticHandler())
	c.mux.Handle("GET /console/docs/peers.svg", imageHandler("peers.svg"))
	c.mux.Handle("GET /console/docs/concepts.svg", imageHandler("concepts.svg"))
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	setSecurityHeaders(w.Header())
	c.mux.ServeHTTP(w, r)
}

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'self'; "+
		"frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	// With less, browsers would not say where a form comes from, and it would be refused.
	h.Set("Referrer-Policy", "same-origin")
}

// RootHandler leads browsers from / to the console. Programs find nothing there.
func RootHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || !strings.Contains(r.Header.Get("Accept"), "text/html") {
			http.NotFound(w, r)
			return
		}
		http.Redirect(w, r, Path, http.StatusSeeOther)
	})
}
