//go:build soak

package deploy

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txn"
)

// TestFilesSurviveTheirOwner: what each set of files describes starts, and works on when the
// coordinator that owns the log is killed.
func TestFilesSurviveTheirOwner(t *testing.T) {
	for name, read := range map[string]func(*testing.T) []box{
		"kubernetes": orchestrated, "systemd": serviced,
	} {
		t.Run(name, func(t *testing.T) { survive(t, read(t)) })
	}
}

func survive(t *testing.T, all []box) {
	coordinators := of(all, box.isCoordinator)
	if len(coordinators) != 3 || len(of(all, box.isEtcd)) != 3 || len(all) < 7 {
		t.Fatalf("want three coordinators, three members of etcd and what makes the log, got %+v",
			all)
	}
	s, running := boot(t, all)
	begin := s.client(coordinators)
	begin()
	first := s.owner(coordinators)
	running[first].Kill()
	begin()
	if next := s.owner(coordinators); next == first {
		t.Errorf("%s was killed, and owns the log", first)
	}
}

// boot starts all boxes, and waits until they are ready. It returns the coordinators by their
// hosts.
func boot(t *testing.T, all []box) (*site, map[string]*testproc.Process) {
	t.Helper()
	banks := newBankBoxes(all[0].files)
	s := newSite(t, slices.Concat(all, banks))
	for _, b := range slices.Concat(of(all, box.isEtcd), banks) {
		s.start(b)
	}
	running := s.startCoordinators(all)
	for _, b := range banks {
		s.await(b)
	}
	return s, running
}

// startCoordinators makes the log, starts the coordinators, and waits until all boxes are ready.
func (s *site) startCoordinators(all []box) map[string]*testproc.Process {
	t := s.t
	t.Helper()
	for _, b := range of(all, box.runsOnce) {
		testmain.Await(t, "the log is made", func() bool { return s.finish(t.Context(), b) == nil })
	}
	running := map[string]*testproc.Process{}
	for _, b := range of(all, box.isCoordinator) {
		running[b.host] = s.start(b)
	}
	for _, b := range all {
		s.await(b)
	}
	return running
}

// await waits until a box is ready, if it says where to ask.
func (s *site) await(b box) {
	s.t.Helper()
	if strings.HasPrefix(b.ready, "http") {
		testmain.Await(s.t, b.host+" is ready", func() bool { return s.yes(s.here(b, b.ready)) })
	}
}

// client returns a function that begins a transaction at both banks.
func (s *site) client(coordinators []box) (begin func() txn.ID) {
	s.t.Helper()
	var addrs []string
	for _, b := range coordinators {
		addrs = append(addrs, s.port(b.host+":7440"))
	}
	client, err := remote.Dial(strings.Join(addrs, ","), remote.WithPatience(time.Minute),
		remote.WithTLS(s.tls))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = client.Close() })
	return func() txn.ID {
		s.t.Helper()
		begun, err := client.Begin(s.t.Context(),
			txn.BeginRequest{Resources: []string{"bank_a", "bank_b"}})
		if err != nil {
			s.t.Fatal(err)
		}
		return begun.ID
	}
}

// owner waits for a coordinator that owns the log, and returns its host.
func (s *site) owner(coordinators []box) (host string) {
	s.t.Helper()
	testmain.Await(s.t, "an owner of the log", func() bool {
		for _, b := range coordinators {
			if s.yes(s.scheme + s.port(b.host+":7441") + "/ownerz") {
				host = b.host
			}
		}
		return host != ""
	})
	return host
}

func (s *site) yes(url string) bool {
	resp, err := s.web.Get(url)
	if err != nil {
		return false
	}
	_ = resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// databases is the environment that an operator sets. It names the boxes of newBankBoxes.
func databases() map[string]string {
	return map[string]string{"BANK_A": "grpc://bank-a:7450", "BANK_B": "grpc://bank-b:7450",
		"COORD_A": "grpc://bank-a:7450", "COORD_B": "grpc://bank-b:7450",
		"LOG_URL": "postgres://db-log/gavel"}
}

// newBankBoxes returns what the files leave to the operator, secured like the coordinators.
func newBankBoxes(files map[string]string) []box {
	var all []box
	for _, name := range []string{"a", "b"} {
		b := box{host: "bank-" + name, program: "gavel", files: files,
			args: []string{"participant", "--name=bank_" + name, "--kv=/var/lib/gavel/kv",
				"--grpc=0.0.0.0:7450", "--http=0.0.0.0:7451"},
			volumes: []string{"/var/lib/gavel"}, ready: "http://127.0.0.1:7451/readyz"}
		if files != nil {
			b.args = append(b.args, "--tls-cert="+etc+"/tls/cert.pem",
				"--tls-key="+etc+"/tls/key.pem", "--tls-ca="+etc+"/tls/ca.pem")
			b.ready = "https://127.0.0.1:7451/readyz"
		}
		all = append(all, b)
	}
	return all
}
