package apphost

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/participant/postgres"
)

const (
	ownerMethod = "owner"
	// poolSize is above the clients of any process.
	poolSize = 40
)

// App is the application within its process. It closes nothing: it is killed, or fails.
type App struct {
	// Resources and DBs are in the order of the calls of AddDatabase.
	Resources []coordinator.Resource
	DBs       []*pgxtx.DB

	mux     http.ServeMux
	replica *replica.Replica
}

// RunIfChild returns at once, unless [Start] has started this process. Then it calls setup with the
// configuration, and serves until the process is killed, or its replica has failed.
func RunIfChild[Config any](setup func(context.Context, *App, Config) error) {
	text := os.Getenv(envConfig)
	if text == "" {
		return
	}
	var config Config
	var a App
	err := json.Unmarshal([]byte(text), &config)
	if err == nil {
		err = setup(context.Background(), &a, config)
	}
	if err == nil {
		err = a.serve()
	}
	fmt.Fprintln(os.Stderr, "the application ends:", err)
	os.Exit(1)
}

// AddDatabase adds a PostgreSQL database, for the coordinator and for transactions.
func (a *App) AddDatabase(ctx context.Context, name, appDSN, resourceURL string) error {
	manager, err := postgres.New(postgres.Config{Name: name, DSN: resourceURL})
	if err != nil {
		return err
	}
	config, err := pgxpool.ParseConfig(appDSN)
	if err != nil {
		return err
	}
	config.MaxConns = poolSize
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	a.Resources = append(a.Resources,
		coordinator.Resource{Name: name, Kind: "postgres", Manager: manager})
	a.DBs = append(a.DBs, pgxtx.New(name, pool))
	return nil
}

// OpenReplica joins the replicas of a log, with the databases and a free port on loopback.
func (a *App) OpenReplica(ctx context.Context, cfg replica.Config) (_ *replica.Replica, err error) {
	cfg.Listen, cfg.Coordinator.Resources = "127.0.0.1:0", a.Resources
	a.replica, err = replica.Open(ctx, cfg)
	return a.replica, err
}

// Handle registers a method for [Call]. Its context ends if the caller leaves.
func Handle[In, Out any](a *App, method string, f func(context.Context, In) (Out, error)) {
	a.mux.HandleFunc("/"+method, func(w http.ResponseWriter, r *http.Request) {
		var in In
		var out Out
		// The server notices that a caller has left only after the end of the body.
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = json.Unmarshal(body, &in)
		}
		if err == nil {
			out, err = f(r.Context(), in)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode(out) // The caller notices an answer that is cut.
	})
}

func (a *App) serve() error {
	Handle(a, ownerMethod, func(context.Context, any) (bool, error) {
		return a.replica == nil || a.replica.IsOwner(), nil
	})
	listener, err := net.Listen("unix", os.Getenv(envSocket))
	if err != nil {
		return err
	}
	served := make(chan error, 1)
	go func() { served <- http.Serve(listener, &a.mux) }()
	var failed <-chan struct{}
	if a.replica != nil {
		failed = a.replica.Failed()
	}
	select {
	case err := <-served:
		return err
	case <-failed:
		return a.replica.Err()
	}
}
