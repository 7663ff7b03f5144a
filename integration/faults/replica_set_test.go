//go:build soak

package faults_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const replicas = 3

// replicaSet has the processes of the layout replicas. Other goroutines than the test's may use
// only replicas and history.
type replicaSet struct {
	*scenario
	config   replicaConfig
	replicas [replicas]atomic.Pointer[apphost.Process]
	history  *history
}

func startReplicas(t *testing.T, standby rig.StandbyKind, initFlags ...string) *replicaSet {
	r := &replicaSet{history: newHistory(), scenario: newScenario(t, rig.Config{
		Databases: []rig.DatabaseConfig{{Socket: true}, {Socket: true}}, InitFlags: initFlags,
		Log: rig.LogInPostgres, LogDatabase: rig.DatabaseConfig{Standby: standby}})}
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, m *http.Request) {
		body, err := io.ReadAll(m.Body)
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		r.history.addMessage(string(body))
	}))
	t.Cleanup(receiver.Close)
	r.config = replicaConfig{Log: r.Log, Receiver: receiver.URL}
	for i, d := range r.Databases {
		r.config.AppURLs[i], r.config.ResourceURLs[i] = d.AppURL(), d.ResourceURL()
	}
	t.Cleanup(r.killReplicas)
	for i := range replicas {
		r.startReplica(i)
	}
	return r
}

// logFile is kept by go test -artifacts.
func (r *replicaSet) logFile(i int) string {
	return filepath.Join(r.t.ArtifactDir(), fmt.Sprintf("replica-%d.log", i))
}

func (r *replicaSet) startReplica(i int) {
	p, err := apphost.Start(r.ctx, r.config, r.logFile(i))
	r.must(err)
	r.replicas[i].Store(p)
}

func (r *replicaSet) processes() (all []*apphost.Process) {
	for i := range replicas {
		if p := r.replicas[i].Load(); p != nil {
			all = append(all, p)
		}
	}
	return all
}

func (r *replicaSet) killReplicas() {
	for _, p := range r.processes() {
		p.Kill()
	}
}

func (r *replicaSet) findOwner() int {
	ctx, cancel := context.WithTimeout(r.ctx, healTimeout)
	defer cancel()
	owner, err := apphost.AwaitOwner(ctx, r.processes())
	r.must(err)
	return owner
}
