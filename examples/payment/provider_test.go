//go:build integration || soak

package main

import (
	"fmt"
	"net/http"
	"sync"
)

// hold is what the provider has seen of one authorization.
type hold struct {
	voided, expired bool
	// requests counts the calls of capture, and charges those that took money.
	requests, charges int
}

// fakeProvider charges for each capture with a new idempotency key.
type fakeProvider struct {
	mu    sync.Mutex
	holds map[string]hold
	keys  map[string]bool
	// failedCaptures is the number of captures that take effect and then report an error.
	failedCaptures int
	failVoid       bool
}

func (p *fakeProvider) handler() http.Handler {
	p.holds, p.keys = map[string]hold{}, map[string]bool{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /holds", p.authorize)
	mux.HandleFunc("POST /holds/{id}/{action}", p.update)
	return mux
}

func (p *fakeProvider) authorize(w http.ResponseWriter, _ *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := fmt.Sprint("hold", len(p.holds)+1)
	p.holds[id] = hold{}
	fmt.Fprint(w, id)
}

func (p *fakeProvider) update(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.holds[r.PathValue("id")]
	defer func() { p.holds[r.PathValue("id")] = h }()
	if r.PathValue("action") == "void" {
		if p.failVoid {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else {
			h.voided = true
		}
		return
	}
	h.requests++
	if h.voided || h.expired {
		w.WriteHeader(http.StatusGone)
		return
	}
	if key := r.Header.Get("Idempotency-Key"); key == "" || !p.keys[key] {
		p.keys[key] = true
		h.charges++
	}
	if p.failedCaptures > 0 {
		p.failedCaptures--
		w.WriteHeader(http.StatusGatewayTimeout)
	}
}

func (p *fakeProvider) get(id string) hold {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.holds[id]
}
