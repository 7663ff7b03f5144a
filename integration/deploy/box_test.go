//go:build soak

package deploy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// root is the repository's root, seen from this folder, where the go command runs its tests.
const root = "../.."

// box is a container.
type box struct {
	// host is the name by which others reach it.
	host    string
	program string
	args    []string
	env     map[string]string
	// volumes are the folders that outlive it. Those with a name may be those of other boxes too.
	volumes []string
	named   map[string]string
	// files are those below /etc/gavel.
	files map[string]string
	// ready is the URL that says whether it is ready, as the box itself asks. That of etcd's own
	// image needs another program.
	ready string
}

func (b box) isEtcd() bool { return b.program == "etcd" }

func (b box) isCoordinator() bool {
	return b.program == "gavel" && len(b.args) > 0 && b.args[0] == "coordinator"
}

// runsOnce is true for what makes the log, or the tables of a database.
func (b box) runsOnce() bool {
	return b.program == "gavel" && (b.args[0] == "log" || b.args[0] == "init")
}

// of returns the boxes of a kind.
func of(all []box, kind func(box) bool) []box {
	return slices.DeleteFunc(slices.Clone(all), func(b box) bool { return !kind(b) })
}

// site is the machine that stands for all of theirs.
type site struct {
	t        *testing.T
	dir      string
	programs map[string]string
	// ports are the addresses here, by those that the file has.
	ports map[string]string
	hosts []string
	// scheme begins the URLs of the coordinators. web asks them, and tls is for other clients.
	scheme string
	web    *http.Client
	tls    transport.TLS
}

func newSite(t *testing.T, all []box) *site {
	t.Helper()
	s := &site{t: t, dir: t.TempDir(), programs: map[string]string{}, ports: map[string]string{}}
	s.addHosts(all)
	etcd, err := testdb.EtcdProgram(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.programs["etcd"], s.programs["gavel"] = etcd, rig.Gavel(t)
	s.scheme, s.web = "http://", &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	if all[0].files != nil {
		s.secure(all[0])
	}
	return s
}

func (s *site) addHosts(all []box) {
	for _, b := range all {
		s.hosts = append(s.hosts, b.host)
	}
}

// secure makes clients that have the certificate of a box.
func (s *site) secure(b box) {
	s.furnish(b)
	dir := s.volume(b, etc+"/tls")
	s.tls = transport.TLS{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem"}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM([]byte(b.files["tls/ca.pem"]))
	s.scheme, s.web.Transport = "https://", &http.Transport{DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{RootCAs: pool}}
}

var address = regexp.MustCompile(`[A-Za-z0-9.-]+:[0-9]+`)

// here puts the addresses and folders of this machine into a text of a box.
func (s *site) here(b box, text string) string {
	text = address.ReplaceAllStringFunc(text, func(addr string) string {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			s.t.Fatal(err)
		}
		if host == "0.0.0.0" || host == "127.0.0.1" {
			host = b.host
		}
		if !slices.Contains(s.hosts, host) {
			s.t.Fatalf("%s names %s, and there is no such host", b.host, addr)
		}
		return s.port(host + ":" + port)
	})
	var places []string
	for _, v := range slices.Concat([]string{etc}, b.volumes) {
		places = append(places, v, s.volume(b, v))
	}
	return strings.NewReplacer(places...).Replace(text)
}

func (s *site) volume(b box, path string) string {
	if name := b.named[path]; name != "" {
		return filepath.Join(s.dir, "volumes", name)
	}
	return filepath.Join(s.dir, b.host, path)
}

// port is the free address that stands for one of the file.
func (s *site) port(addr string) string {
	if s.ports[addr] == "" {
		s.ports[addr] = testmain.ReservedAddr(s.t)
	}
	return s.ports[addr]
}

// furnish makes the volumes and files of a box.
func (s *site) furnish(b box) {
	s.t.Helper()
	for _, v := range b.volumes {
		if err := os.MkdirAll(s.volume(b, v), 0o700); err != nil {
			s.t.Fatal(err)
		}
	}
	for name, text := range b.files {
		path := s.volume(b, filepath.Join(etc, name))
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if err == nil {
			err = os.WriteFile(path, []byte(s.here(b, text)), 0o600)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

// start runs a box. It ends with the test, which then shows what it has printed if the test failed.
func (s *site) start(b box) *testproc.Process {
	s.t.Helper()
	s.furnish(b)
	cmd := exec.Command(s.programs[b.program])
	for _, arg := range b.args {
		cmd.Args = append(cmd.Args, s.here(b, arg))
	}
	cmd.Env = os.Environ()
	for name, value := range b.env {
		cmd.Env = append(cmd.Env, name+"="+s.here(b, value))
	}
	return testproc.Start(s.t, cmd)
}

// finish runs a box to its end, and returns an error if it failed.
func (s *site) finish(ctx context.Context, b box) error {
	p := s.start(b)
	select {
	case <-p.Done():
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if code := p.State().ExitCode(); code != 0 {
		return fmt.Errorf("%s ended with code %d", b.host, code)
	}
	return nil
}
