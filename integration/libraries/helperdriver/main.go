// Command helperdriver runs the generated programs of helpers with the Go SDK. Package
// integration/clients describes the protocol.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
)

// program is the request of POST /run.
type program struct {
	Library   string
	Control   bool
	GRPC      string
	Databases map[string]string
	Steps     []step
}

// server keeps the clients and pools for later programs.
type server struct {
	mu      sync.Mutex
	clients map[string]*client.Client
	pools   map[poolKey]handle
}

type poolKey struct {
	library, resource, url string
	isControl              bool
}

func main() {
	listener, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("listening http://%s\n", listener.Addr())
	s := &server{clients: map[string]*client.Client{}, pools: map[poolKey]handle{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /run", func(w http.ResponseWriter, r *http.Request) {
		if err := s.serve(w, r); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	log.Fatal((&http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}).Serve(listener))
}

func (s *server) serve(w http.ResponseWriter, request *http.Request) error {
	var p program
	if err := json.NewDecoder(request.Body).Decode(&p); err != nil {
		return err
	}
	r, err := s.newRun(context.WithoutCancel(request.Context()), p)
	if err != nil {
		return err
	}
	if err := r.runSteps(request.Context(), scope{}, p.Steps); err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(r.outcomes)
}

func (s *server) newRun(ctx context.Context, p program) (*run, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &run{pools: map[string]handle{}, outcomes: map[string]outcome{}}
	for resource, url := range p.Databases {
		key := poolKey{p.Library, resource, url, p.Control}
		if s.pools[key] == nil {
			pool, err := openPool(ctx, key)
			if err != nil {
				return nil, err
			}
			s.pools[key] = pool
		}
		r.pools[resource] = s.pools[key]
	}
	if p.Control {
		return r, nil
	}
	if s.clients[p.GRPC] == nil {
		conn, err := remote.Dial(p.GRPC)
		if err != nil {
			return nil, err
		}
		s.clients[p.GRPC] = client.New(conn)
	}
	r.client = s.clients[p.GRPC]
	return r, nil
}
