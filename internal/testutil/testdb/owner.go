package testdb

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
)

// keepInterval is the time between two looks at an owner, which may have taken a new lease.
const keepInterval = 500 * time.Millisecond

// KeepOwner makes the owner of a log in etcd count as working, however long the machine stalls: it
// takes the lease of two seconds off the key that shows the owner. release puts the lease back, and
// must be called before the owner is stopped or killed. Both may be called on any goroutine.
func KeepOwner(t testing.TB, c *etcdhost.Cluster, log string) (release func()) {
	k := &keeper{address: c.Addresses()[0], key: []byte("/" + log + "/alive")}
	err := k.detachLease()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(keepInterval):
				// etcd may be slow to answer, and the next look makes up for it.
				_ = k.detachLease()
			}
		}
	}()
	if err != nil {
		t.Errorf("keep the owner of %s: %v", log, err)
	}
	return sync.OnceFunc(func() {
		close(stop)
		<-stopped
		if err := k.attachLease(); err != nil {
			t.Errorf("release the owner of %s: %v", log, err)
		}
	})
}

// keeper changes one key, by the JSON form of etcd's API.
type keeper struct {
	address string
	key     []byte
	// lease is the one that the key had last.
	lease string
}

type object = map[string]any

// keyState has no revision if there is no such key.
type keyState struct {
	Lease    string `json:"lease"`
	Revision string `json:"mod_revision"`
}

// errNoLease is etcd's answer to a lease that has ended.
var errNoLease = errors.New("the lease has ended")

func (k *keeper) detachLease() error {
	s, err := k.read()
	if err != nil || s.Lease == "" {
		return err
	}
	k.lease = s.Lease
	return k.change(s, "request_put", object{"key": k.key, "ignore_value": true})
}

func (k *keeper) attachLease() error {
	s, err := k.read()
	if err != nil || s.Revision == "" || s.Lease != "" {
		return err
	}
	err = k.change(s, "request_put", object{"key": k.key, "ignore_value": true, "lease": k.lease})
	if errors.Is(err, errNoLease) {
		return k.change(s, "request_delete_range", object{"key": k.key})
	}
	return err
}

func (k *keeper) read() (keyState, error) {
	var found struct{ KVs []keyState }
	if err := k.call("kv/range", object{"key": k.key}, &found); err != nil || len(found.KVs) == 0 {
		return keyState{}, err
	}
	return found.KVs[0], nil
}

// change does nothing if the owner has changed the key since it was read.
func (k *keeper) change(was keyState, kind string, request object) error {
	return k.call("kv/txn", object{
		"compare": []object{{"key": k.key, "target": "MOD", "mod_revision": was.Revision}},
		"success": []object{{kind: request}},
	}, &object{})
}

func (k *keeper) call(method string, request object, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	r, err := web.Post("http://"+k.address+"/v3/"+method, "application/json",
		bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	switch body, err = io.ReadAll(r.Body); {
	case err != nil:
		return err
	case r.StatusCode == http.StatusNotFound && method == "kv/txn":
		return errNoLease
	case r.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s: %s", method, r.Status, body)
	}
	return json.Unmarshal(body, response)
}
