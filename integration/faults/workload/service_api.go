package workload

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	participants "github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/txn"
)

// Work is one resource's part of a transfer. Without Changes it is a read.
type Work struct {
	// Branch and Call, which starts at 1, are set only for the service.
	Branch    txn.Name
	Call      uint64
	N, Amount int64
	Changes   []Change
}

// ServiceState is a snapshot of the service's file.
type ServiceState struct {
	rig.Contents
	Prepared []string
}

// RunService serves coordinators over gRPC and clients over HTTP, until either fails.
func RunService(config Config) error {
	s, err := OpenAccountService(config)
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	if err := participants.Register(server, Service.String(), s.Resource); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", config.ServiceGRPC)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("POST /state", handleJSON(s.ReadState))
	mux.Handle("POST /work", handleJSON(func(ctx context.Context, w Work) (any, error) {
		return nil, s.AddWork(ctx, w)
	}))
	failed := make(chan error, 2)
	go func() { failed <- server.Serve(listener) }()
	go func() { failed <- http.ListenAndServe(config.ServiceHTTP, mux) }()
	return <-failed
}

// FetchServiceState calls [AccountService.ReadState] at a HOST:PORT.
func FetchServiceState(ctx context.Context, addr string, first int64) (s ServiceState, err error) {
	err = postJSON(ctx, addr, "/state", first, &s)
	return s, err
}

func handleJSON[In, Out any](call func(context.Context, In) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		var out Out
		err := json.NewDecoder(r.Body).Decode(&in)
		if err == nil {
			out, err = call(r.Context(), in)
		}
		if err == nil {
			err = json.NewEncoder(w).Encode(out)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	}
}

func postJSON(ctx context.Context, addr, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+path,
		bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, response.Status, bytes.TrimSpace(body))
	}
	return json.Unmarshal(body, out)
}
