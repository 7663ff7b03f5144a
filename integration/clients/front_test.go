//go:build integration || soak

package clients

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"

	"github.com/gavel-tx/gavel/coordinator/server/web"
)

// front stands between one library and the coordinators. It also takes the calls of programs.
type front struct {
	// urls lead to the coordinators, one to each.
	urls []string
	// handlers has the function of each call step by its path, and of each intercepted method by
	// its name.
	handlers sync.Map
}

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
		f := &front{}
		for i := range w.coordinators {
			serve := func(out http.ResponseWriter, r *http.Request) { f.serve(out, r, w, i) }
			s := httptest.NewServer(http.HandlerFunc(serve))
			w.t.Cleanup(func() {
				s.CloseClientConnections()
				s.Close()
			})
			f.urls = append(f.urls, s.URL)
		}
		w.fronts[l] = f
	}
	return w.fronts[l]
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
	x := exchange{}
	x.forward = func() object {
		if err == nil && status == 0 {
			url := w.coordinators[coordinator].Load().URL() + r.URL.Path
			status, body, err = w.send(r.Context(), r.Method, url, request)
		}
		if answer == nil && status == http.StatusOK {
			err = json.Unmarshal(body, &answer)
		}
		return answer
	}
	// A standby refuses every call, and tests are about those that the owner gets.
	if intercept, is := handler.(func(*exchange)); is && err == nil && w.owns(r, coordinator) {
		err = json.Unmarshal(request, &x.request)
		intercept(&x)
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
	return w.post(r.Context(), w.coordinators[coordinator].Load().URL()+web.Path+"ListTransactions",
		object{"pageSize": 1}, &object{}) == nil
}
