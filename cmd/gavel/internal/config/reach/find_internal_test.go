package reach

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// TestNamedCoordinatorIsNeverReplaced uses no sockets. Asking an address that a case does not list
// is a failure.
func TestNamedCoordinatorIsNeverReplaced(t *testing.T) {
	t.Parallel()
	const down, old, moved = "down", "", ":8440 :9000"
	type headers = map[string]string
	for _, c := range []struct {
		// source is a flag, a line of the settings file, or the value of GAVEL_ADDR.
		source  string
		servers headers
		// want has the gRPC and HTTP addresses that are found.
		want string
	}{
		{"", nil, "127.0.0.1:7440 127.0.0.1:7441"},
		{"--coordinator=g:8440", headers{"g:8440": moved}, "g:8440 g:9000"},
		{"g:8440", headers{"g:8440": moved}, "g:8440 g:9000"},
		{"grpc: g:8440", headers{"g:8440": moved}, "g:8440 g:9000"},
		{"--http=g:9000", headers{"g:9000": moved}, "g:8440 g:9000"},
		{"http: g:9000", headers{"g:9000": moved}, "g:8440 g:9000"},
		{"--coordinator=g", headers{"g:7440": ":7440 :9000"}, "g:7440 g:9000"},

		{"--coordinator=g:8440", headers{"g:8440": down}, "g:8440 none"},
		{"--coordinator=g", headers{"g:7440": down, "g:7441": down}, "g:7440 none"},
		{"--coordinator=127.0.0.1", headers{"127.0.0.1:7440": down}, "127.0.0.1:7440 none"},
		{"grpc: 0.0.0.0:8440", headers{"127.0.0.1:8440": down}, "127.0.0.1:8440 none"},
		{"--http=g:9000", headers{"g:9000": down}, "none g:9000"},
		{"--coordinator=g:8440", headers{"g:8440": old}, "g:8440 none"},
		{"grpc: g:8440", headers{"g:8440": old}, "g:8440 none"},
		{"--http=g:9000", headers{"g:9000": old}, "none g:9000"},
		{"--coordinator=g:17440", headers{"g:17440": ":7440 :7441"}, "g:17440 none"},

		// A coordinator on the default ports keeps working if it cannot be asked.
		{"--coordinator=g", headers{"g:7440": old, "g:7441": old}, "g:7440 g:7441"},
		{"--coordinator=g", headers{"g:7440": old, "g:7441": ":8440 :7441"}, "g:7440 none"},
		// A firewall lets a monitoring host reach only the HTTP port.
		{"--coordinator=g", headers{"g:7440": down, "g:7441": ":7440 :7441"}, "g:7440 g:7441"},
		{"--coordinator=g", headers{"g:7440": down, "g:7441": ":8440 :7441"}, "g:7440 none"},
	} {
		target := newTarget(t, c.source)
		target.askPorts = func(
			_ context.Context, _ Credentials, over protocol, addr string,
		) portsAnswer {
			header, isListed := c.servers[addr]
			if !isListed {
				t.Errorf("%+v: %s was asked", c, addr)
			}
			if header == down {
				return portsAnswer{err: errors.New("connection refused")}
			}
			a := portsAnswer{isRunning: true, isLocal: transport.Loopback(addr)}
			a.otherAddr, a.err = parsePorts(header, over, addr, a.isLocal)
			return a
		}
		got := []string{"none", "none"}
		if addr, _, err := target.findGRPC(t.Context(), testmain.Timeout); err == nil {
			got[0] = addr
		}
		found, _, err := target.FindHTTP(t.Context(), testmain.Timeout)
		if err == nil && found[0].Err == nil {
			got[1] = found[0].Addr
		}
		if err != nil || !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%+v: found %v, %v", c, got, err)
		}
	}
}

func newTarget(t *testing.T, source string) *Target {
	t.Helper()
	args, env := []string{"--insecure"}, map[string]string{}
	switch {
	case strings.HasPrefix(source, "--"):
		args = append(args, source)
	case strings.Contains(source, ": "):
		file := filepath.Join(t.TempDir(), "coordinator.yaml")
		if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", file)
	default:
		env[AddrEnv] = source
	}
	target, flags := &Target{}, pflag.NewFlagSet("", pflag.ContinueOnError)
	target.AddFlags(flags, func(name string) string { return env[name] })
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return target
}

func TestUnusableURLVariableIsIgnored(t *testing.T) {
	for url, want := range map[string]string{"http://g:1/,http://h:2": "g:1",
		"https://g:1": "127.0.0.1:7441", "http://g/gavel": "127.0.0.1:7441"} {
		target := newTarget(t, "")
		target.getenv = func(name string) string { return map[string]string{urlEnv: url}[name] }
		if found, _, err := target.FindHTTP(t.Context(), 0); err != nil || found[0].Addr != want {
			t.Errorf("%s: got %v, %v; want %s", url, found, err, want)
		}
	}
}
