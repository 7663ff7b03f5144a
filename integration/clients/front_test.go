//go:build integration || soak

package clients

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
)

// front stands between one library and the coordinators. It also takes the calls of programs.
type front struct {
	// urls lead to the coordinators, one to each.
	urls []string
	// handlers has the function of each call step by its path, and of each intercepted method by
	// its name.
	handlers sync.Map
	// allowsPrefetch makes the front forward nextBeginHeader. Otherwise every transaction calls
	// BeginTransaction, where a test can intercept it.
	allowsPrefetch atomic.Bool
	// postgres returns the library's proxy of the database server.
	postgres func() (*proxy.Postgres, error)
	// mysqlRelays has the same for each bank at MySQL or MariaDB.
	mysqlRelays map[string]func() (*mysqlRelay, error)
}

const nextBeginHeader = "Gavel-Next-Begin"

// exchange is a call of the API that a test has intercepted.
type exchange struct {
	request object
	// forward sends the request to the coordinator. It returns the answer, which may be changed, or
	// nil if that is no success.
	forward func() object
	// lose makes the client get no answer.
	lose bool
	// reply, if set, answers in place of the coordinator.
	reply http.Handler
}

func (w *world) frontOf(l *library) *front {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.fronts[l] == nil {
		f := &front{postgres: sync.OnceValues(w.startProxy),
			mysqlRelays: map[string]func() (*mysqlRelay, error){}}
		for bank := range w.mysql {
			f.mysqlRelays[bank] = sync.OnceValues(
				func() (*mysqlRelay, error) { return w.startMySQLRelay(bank) })
		}
		for i := range w.Coordinators {
			serve := func(out http.ResponseWriter, r *http.Request) { f.serve(out, r, w, i) }
			f.urls = append(f.urls, w.startServer(serve).URL)
		}
		w.fronts[l] = f
	}
	return w.fronts[l]
}

func (w *world) startProxy() (*proxy.Postgres, error) {
	p, err := proxy.ListenPostgres(w.direct)
	if err == nil {
		w.t.Cleanup(func() { p.Close() })
	}
	return p, err
}

// newServer returns a server that is not started yet, and is closed with the world.
func (w *world) newServer(handler http.HandlerFunc) *httptest.Server {
	s := httptest.NewUnstartedServer(handler)
	w.t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

func (w *world) startServer(handler http.HandlerFunc) *httptest.Server {
	s := w.newServer(handler)
	s.Start()
	return s
}

// serveGateway passes a request through the front to the coordinator that owns the log.
func (c *trial) serveGateway(out http.ResponseWriter, r *http.Request) {
	owner := 0
	if !c.owns(r, owner) {
		owner = 1
	}
	c.front.serve(out, r, c.world, owner)
}

// useGateway gives the programs a new address, so the driver creates a new client.
func (c *trial) useGateway(handler http.HandlerFunc) {
	c.settings.Coordinators = []string{c.startServer(handler).URL}
}

// useProxy connects the programs to the banks through a proxy.
func (c *trial) useProxy() *proxy.Postgres {
	p, err := c.front.postgres()
	if err != nil {
		panic(err) // Loopback has no free port.
	}
	c.settings.Databases = c.locateBanks(p.Addr())
	return p
}

func (c *trial) usePooler() {
	c.settings.Databases, c.settings.Pooler = c.locateBanks(c.pooler), true
}

func banksAt(address string) map[string]string {
	return map[string]string{bankA: dsn(address, bankA), bankB: dsn(address, bankB)}
}

func (f *front) serve(out http.ResponseWriter, r *http.Request, w *world, coordinator int) {
	handler, _ := f.handlers.Load(path.Base(r.URL.Path))
	if call, is := handler.(func()); is {
		call()
		return
	}
	request, err := io.ReadAll(r.Body)
	var status int
	var body []byte
	var answer object
	header := http.Header{}
	if f.allowsPrefetch.Load() {
		header[nextBeginHeader] = r.Header[nextBeginHeader]
	}
	x := exchange{}
	x.forward = func() object {
		if err == nil && status == 0 {
			url := w.Coordinators[coordinator].URL() + r.URL.Path
			status, body, err = w.sendWith(r.Context(), r.Method, url, header, request)
		}
		if answer == nil && status == http.StatusOK {
			err = json.Unmarshal(body, &answer)
		}
		return answer
	}
	// A standby refuses every call, and tests are about those that the owner gets.
	if intercept, is := handler.(func(*exchange)); is && err == nil && w.owns(r, coordinator) {
		err = json.Unmarshal(request, &x.request)
		// A client may return a prefetched transaction after its test has ended.
		if x.request["unused"] != true || f.allowsPrefetch.Load() {
			intercept(&x)
		}
	}
	if x.reply != nil {
		x.reply.ServeHTTP(out, r)
		return
	}
	if !x.lose && x.forward() != nil {
		body, err = json.Marshal(answer)
	}
	if x.lose || err != nil {
		panic(http.ErrAbortHandler) // The connection is closed, unanswered.
	}
	out.Header().Set("Content-Type", "application/json")
	out.WriteHeader(status)
	_, _ = out.Write(body) // The client may have left.
}

// owns reports whether a coordinator owns the log.
func (w *world) owns(r *http.Request, coordinator int) bool {
	return w.post(r.Context(), w.Coordinators[coordinator].URL()+web.Path+"ListTransactions",
		object{"pageSize": 1}, &object{}) == nil
}
