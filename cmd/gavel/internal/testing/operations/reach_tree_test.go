//go:build integration || soak

package operations_test

import (
	"encoding/base64"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// standalone are the commands and groups that use no existing coordinator, log or resource of
	// one. gavel bench writes to its databases, so it must not take those of a settings file.
	standalone = "access bench certs completion demo dev help init kv participant version"
	// offline are those that take the settings file, and ask no coordinator.
	offline = "coordinator fence log markers outbox recover schema witness"
)

// eachCommand calls do for every command that does something, with its words after "gavel".
func eachCommand(c *cobra.Command, do func(c *cobra.Command, words []string)) {
	isGroup := c.HasSubCommands() && !c.LocalNonPersistentFlags().HasAvailableFlags()
	if c.HasParent() && c.Runnable() && !isGroup {
		do(c, strings.Fields(c.CommandPath())[1:])
	}
	for _, sub := range c.Commands() {
		eachCommand(sub, do)
	}
}

// requiredArgs returns the command with what it needs to get as far as its coordinator or log.
func requiredArgs(t *testing.T, words []string) []string {
	id := txn.NewID(7, 1).String()
	text := map[string]string{
		"tx show": id, "tx retry": id, "tx rollback": id + " --reason x",
		"tx forget": id + " --reason x", "tx resolve": id + " --abort --dry-run",
		"exec": "a select", "lock": "a -- true", "log move": "to",
		"resource add": "a", "resource rm": "a", "resource drain": "a", "resource pause": "a",
		"resource resume": "a", "resource acknowledge": "a --reason x",
		"status top": "--once", "outbox retry": "--all", "outbox drop": "1",
		"snapshot":     "--resource a=env:SNAPSHOT_DB --resource b=env:SNAPSHOT_DB -- true",
		"debug bundle": "--out " + filepath.Join(t.TempDir(), "bundle"),
	}[strings.Join(words, " ")]
	return strings.Fields(text)
}

// recorder stands for a coordinator. It refuses every call, over gRPC and HTTP.
type recorder struct {
	addr, httpAddr string

	mu sync.Mutex
	// calls has the certificate's name and the token of each.
	calls []string
}

func startRecorder(t *testing.T, certs string) *recorder {
	t.Helper()
	r := &recorder{}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addr, r.httpAddr = r.listen(t, certs), r.listen(t, certs)
	return r
}

func (r *recorder) listen(t *testing.T, certs string) string {
	t.Helper()
	s := httptest.NewUnstartedServer(r)
	var err error
	if s.TLS, err = transport.OptionalServerConfig(
		transport.Folder(filepath.Join(certs, "coordinator"))); err != nil {
		t.Fatal(err)
	}
	s.EnableHTTP2, s.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func (r *recorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	name := "anonymous"
	if len(req.TLS.PeerCertificates) > 0 {
		name = req.TLS.PeerCertificates[0].Subject.CommonName
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	isGRPC := strings.HasPrefix(req.Header.Get("Content-Type"), "application/grpc")
	w.Header().Set(reach.PortsHeader, reach.FormatPorts(r.addr, r.httpAddr))
	switch {
	case isGRPC != (req.Host == r.addr):
		name += " at the wrong port"
	case strings.HasSuffix(req.URL.Path, "/Session"):
		w.WriteHeader(http.StatusNotFound) // The client would retry a refused stream.
		return
	case req.URL.Path == reach.PortsPath:
		return
	case req.URL.Path == "/grpc.health.v1.Health/Check":
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		_, _ = w.Write(make([]byte, 5)) // An empty message. The client reports a lost one.
		return
	}
	r.calls = append(r.calls, strings.TrimSpace(name+" "+req.Header.Get("Authorization")))
	if !isGRPC {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	w.Header().Set("Content-Type", "application/grpc")
	refusal := status.Convert(wire.Status(txn.Refusef(txn.ReasonInvalid, "", "refused")))
	details, _ := proto.Marshal(refusal.Proto()) // A status is a valid message.
	w.Header().Set("Grpc-Status", strconv.Itoa(int(refusal.Code())))
	w.Header().Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(details))
}

// takeCalls returns the distinct callers since it was last called.
func (r *recorder) takeCalls() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	calls := r.calls
	r.calls = nil
	slices.Sort(calls)
	return strings.Join(slices.Compact(calls), ", ")
}

func makeCerts(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "certs")
	clitest.Run(t, "init", "certs", dir, "--server", "coordinator", "--client", "flag", "--client",
		"file", "--client", "env").Want(t, exit.OK)
	return dir
}

// TestEveryCommandReadsTheSettingsFile: it reports a wrong one before it does anything.
func TestEveryCommandReadsTheSettingsFile(t *testing.T) {
	t.Parallel()
	file := writeSettings(t, "client-token: hunter2")
	eachCommand(cli.Tree(ui.IO{}), func(_ *cobra.Command, words []string) {
		if slices.Contains(strings.Fields(standalone), words[0]) {
			return
		}
		r := clitest.Run(t,
			slices.Concat(words, []string{"--config", file}, requiredArgs(t, words))...)
		if said := r.Out + r.Err; r.Code == exit.OK || strings.Contains(said, "hunter2") ||
			!strings.Contains(said, file+" line 1: client-token: the value must be file:PATH") {
			t.Errorf("%v: exit code %d\n%s", words, r.Code, said)
		}
	})
}

// TestEveryCommandFindsItsCoordinatorAlike: flags override --config, which overrides variables, for
// address, certificate and token. Either address of a coordinator is enough. A new command is tried
// too, unless it is listed above.
func TestEveryCommandFindsItsCoordinatorAlike(t *testing.T) {
	certs := makeCerts(t)
	at := map[string]*recorder{"flag": startRecorder(t, certs), "file": startRecorder(t, certs),
		"env": startRecorder(t, certs)}
	for name, value := range map[string]string{"GAVEL_ADDR": at["env"].addr, "GAVEL_TOKEN": "env",
		"GAVEL_TLS": certs + "/env", "FLAG_TOKEN": "flag", "FILE_TOKEN": "file"} {
		t.Setenv(name, value)
	}
	keys := []string{"grpc: " + at["file"].addr, "tls: " + certs + "/coordinator",
		"client-tls: " + certs + "/file", "client-token: env:FILE_TOKEN"}
	file := "--config " + writeSettings(t, append(keys, "http: "+at["file"].httpAddr)...)
	flags := " --tls " + certs + "/flag --token env:FLAG_TOKEN"
	sources := map[string]string{"": "env", file: "file"}
	sources["--config "+writeSettings(t, keys...)] = "file"
	sources[flags+" --coordinator "+at["flag"].addr] = "flag"
	sources[file+flags+" --coordinator "+at["flag"].addr] = "flag"
	sources[file+flags+" --http "+at["flag"].httpAddr] = "flag"
	t.Setenv("SNAPSHOT_DB", srv.DSN("postgres"))
	tried := 0
	eachCommand(cli.Tree(ui.IO{}), func(_ *cobra.Command, words []string) {
		if slices.Contains(strings.Fields(standalone+" "+offline), words[0]) {
			return
		}
		tried++
		for args, source := range sources {
			r := clitest.Run(t,
				slices.Concat(words, strings.Fields(args), requiredArgs(t, words))...)
			for name, recorder := range at {
				calls, want := recorder.takeCalls(), ""
				if name == source {
					want = source + " Bearer " + source
				}
				if calls != want {
					t.Errorf("%v %s: the coordinator of %s was called by %q, want %q\n%s", words,
						args, name, calls, want, r.Out+r.Err)
				}
			}
		}
	})
	if tried < 20 {
		t.Errorf("only %d commands were tried", tried)
	}
}

// TestLaterSourceDoesNotChangeWhoActs: a token would take the place of a certificate's name.
func TestLaterSourceDoesNotChangeWhoActs(t *testing.T) {
	certs := makeCerts(t)
	at := startRecorder(t, certs)
	grpc, own := "grpc: "+at.addr, "tls: "+certs+"/coordinator"
	onlyCA := t.TempDir()
	if err := os.Link(certs+"/env/ca.pem", onlyCA+"/ca.pem"); err != nil {
		t.Fatal(err)
	}
	t.Setenv("GAVEL_ADDR", at.addr)
	t.Setenv("FILE_TOKEN", "file")
	for _, c := range []struct {
		tls, token  string
		flags, file []string
		want        string
	}{
		{certs + "/env", "env", []string{"--tls", certs + "/flag"}, nil, "flag"},
		{"", "", []string{"--tls", certs + "/flag"}, []string{"client-token: env:FILE_TOKEN"},
			"flag"},
		{certs + "/env", "env", nil, []string{"client-tls: " + certs + "/file"}, "file"},
		{certs + "/env", "", nil, []string{grpc, own}, "env"},
		{"", "", nil, []string{grpc, own}, "coordinator"},
		{onlyCA, "env", nil, nil, "anonymous Bearer env"},
		{"", "env", nil, []string{own, "client-tls-ca: " + onlyCA + "/ca.pem",
			"client-token: env:FILE_TOKEN"}, "anonymous Bearer file"},
	} {
		t.Setenv("GAVEL_TLS", c.tls)
		t.Setenv("GAVEL_TOKEN", c.token)
		r := clitest.Run(t, append([]string{"tx", "ls", "--config", writeSettings(t, c.file...)},
			c.flags...)...)
		if got := at.takeCalls(); got != c.want {
			t.Errorf("%+v: called by %q\n%s", c, got, r.Err)
		}
	}
	t.Setenv("GAVEL_TLS", onlyCA+"/nope")
	clitest.Run(t, "tx", "ls").Want(t, exit.Usage, "GAVEL_TLS: ", "nope")
}

// TestTokenOfAnIgnoredGavelTLSIsNotSent: it would reach another coordinator, in plaintext.
func TestTokenOfAnIgnoredGavelTLSIsNotSent(t *testing.T) {
	t.Parallel()
	env := map[string]string{"GAVEL_TLS": t.TempDir(), "GAVEL_TOKEN": "of-production"}
	var target reach.Target
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	target.AddFlags(flags, func(name string) string { return env[name] })
	if err := flags.Parse([]string{"--insecure"}); err != nil {
		t.Fatal(err)
	}
	if c, err := target.Credentials(reach.FromFlag); err != nil || c.Token != nil {
		t.Errorf("%+v, %v", c, err)
	}
}
