//go:build integration || soak

package operations_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// TestFileWithoutTLSIsAskedInPlaintext: GAVEL_TLS is for another coordinator then.
func TestFileWithoutTLSIsAskedInPlaintext(t *testing.T) {
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	t.Setenv("GAVEL_TLS", makeCerts(t)+"/env")
	file := writeSettings(t, "grpc: "+strings.Replace(s.GRPC, "127.0.0.1", "0.0.0.0", 1))
	clitest.Run(t, "tx", "ls", "--config", file).Want(t, exit.OK)
	clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC, "--insecure").Want(t, exit.OK)
}

// TestSuggestedFixCanBePasted runs what gavel status and the console suggest for a paused resource.
func TestSuggestedFixCanBePasted(t *testing.T) {
	t.Parallel()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
		"a=kv:"+t.TempDir())
	status := func(args ...string) func() string {
		return func() string { return clitest.Run(t, append([]string{"status"}, args...)...).Out }
	}
	console := func() string {
		resp, err := http.Get("http://" + s.HTTP + "/console/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(page)
	}
	clitest.Eventually(t, "the resource is paused", func() bool {
		return clitest.Run(t, "resource", "pause", "a", "--http", s.HTTP).Code == exit.OK
	})
	pattern := regexp.MustCompile(`gavel (resource resume a --[^<"\n]*)`)
	var fixes []string
	for _, show := range []func() string{status("--coordinator", s.GRPC), status("--http", s.HTTP),
		status("top", "--once", "--every=1ms", "--config", writeSettings(t, "grpc: "+s.GRPC)),
		console} {
		clitest.Eventually(t, "a fix is shown", func() bool { return pattern.MatchString(show()) })
		fixes = append(fixes, pattern.FindStringSubmatch(show())[1])
	}
	for _, fix := range fixes {
		clitest.Run(t, strings.Fields(fix)...).Want(t, exit.OK)
	}
}

// TestSharedLogNamesItsOwner: the coordinator of the settings file is a standby, or down.
func TestSharedLogNamesItsOwner(t *testing.T) {
	inPostgres := "env:LOG_URL"
	t.Setenv("LOG_URL", srv.DSN(testdb.NewDatabase(t, srv)))
	clitest.Run(t, "log", "init", "--config", writeSettings(t, "data: "+inPostgres)).
		Want(t, exit.OK)
	dead := testmain.RefusingAddr(t)
	t.Setenv("GAVEL_ADDR", dead)
	for _, log := range []string{inPostgres, sharedLog(t)} {
		data := "data: " + log + "\naccept-no-witness: true"
		down := writeSettings(t, data, "grpc: "+dead, "http: "+dead)
		clitest.Run(t, "tx", "ls", "--config", down).Want(t, exit.Unreachable, dead)
		owner := clitest.Start(t, "coordinator", "--config", down)
		clitest.Eventually(t, "the owner is found", func() bool {
			return clitest.Run(t, "tx", "ls", "--config", down).Code == exit.OK
		})
		standby := clitest.Start(t, "coordinator", "--config", down)
		file := writeSettings(t, data, "grpc: "+standby.GRPC)
		clitest.Eventually(t, "the standby is passed over", func() bool {
			return clitest.Run(t, "tx", "ls", "--config", file).Code == exit.OK
		})
		clitest.Eventually(t, "doctor reports the one that is down", func() bool {
			r := clitest.Run(t, "doctor", "--all", "--config", down)
			return r.Code != exit.OK && strings.Contains(r.Out, owner.GRPC+" answers") &&
				strings.Contains(r.Out, dead+" does not answer")
		})
		clitest.Eventually(t, "status finds the HTTP address of the owner", func() bool {
			r := clitest.Run(t, "status", "--config", file)
			return strings.Contains(r.Out, owner.HTTP+" owns the log")
		})
		ownersFile := writeSettings(t, data, "grpc: "+owner.GRPC)
		clitest.Eventually(t, "status counts the standby that the file does not list", func() bool {
			r := clitest.Run(t, "status", "--config", ownersFile)
			return strings.Contains(r.Out, "owns the log, 1 unlisted standby is connected")
		})
		if r := clitest.Run(t, "status", "--config", file); strings.Contains(r.Out, "unlisted") {
			t.Errorf("status counts the listed standby twice:\n%s", r.Out)
		}
		standby.Stop(t)
		owner.Stop(t)
	}
	clitest.Run(t, "tx", "ls", "--config", writeSettings(t, "data: env:NOT_SET", "grpc: "+dead)).
		Want(t, exit.Unreachable, dead, "the log was asked for another coordinator", "NOT_SET")
}

// TestFileNamesLogAndResources for the commands that work without a coordinator.
func TestFileNamesLogAndResources(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	file := writeSettings(t, "data: "+c.Log, "resource:", "  bank_a: kv:"+c.Stores[0],
		"  bank_b: kv:"+c.Stores[1])
	clitest.Run(t, "log", "verify", "--config", file).Want(t, exit.OK)
	clitest.Run(t, "log", "stat", "--config", file).Want(t, exit.OK, c.Decided.Log().String())
	other := clitest.Log(t)
	r := clitest.Run(t, "log", "stat", other, "--config", file).Want(t, exit.OK)
	if strings.Contains(r.Out, c.Decided.Log().String()) {
		t.Errorf("the file wins over the argument:\n%s", r.Out)
	}
	clitest.Run(t, "log", "stat", "--config", writeSettings(t, "")).
		Want(t, exit.Usage, "no key data")
	for _, text := range []string{c.Decided.String()[30:], txn.NameOf(c.Decided, 2).String()} {
		clitest.Run(t, "log", "dump", "--config", file, "--tx", text).
			Want(t, exit.OK, c.Decided.String())
	}
	clitest.Run(t, "recover", "--config", file, "--data", t.TempDir()+"/nope").
		Want(t, exit.Refused, "nope")
	clitest.Run(t, "recover", "--config", file, "--apply").Want(t, exit.OK)
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}

	fresh := filepath.Join(t.TempDir(), "log")
	mixed := writeSettings(t, "data: "+fresh, "resource:", "  a: postgres://gavel@db-a/a",
		"  b: mysql://gavel@db-b/b", "  c: grpc://sidecar:7450")
	clitest.Run(t, "init", "fence", "--config", mixed).
		Want(t, exit.OK, "-- a: ", "resource b is left out",
			"resource c is left out")
	clitest.Run(t, "init", "schema", "--config", mixed).
		Want(t, exit.OK, "-- b: ", "resource a is left out")
	clitest.Run(t, "init", "markers", "--config", file).
		Want(t, exit.Usage, "names no writable PostgreSQL")
}

// TestFileKeepsALostLogFromBeingReplaced: gavel log init asks the witness of the file.
func TestFileKeepsALostLogFromBeingReplaced(t *testing.T) {
	t.Parallel()
	log, witness := clitest.Log(t), t.TempDir()
	s := clitest.Start(t, "coordinator", "--data", log, "--witness", witness)
	clitest.Eventually(t, "it serves", func() bool {
		return clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC).Code == exit.OK
	})
	s.Stop(t)
	file := writeSettings(t, "data: "+filepath.Join(t.TempDir(), "log"), "witness: "+witness)
	clitest.Run(t, "log", "init", "--config", file).Want(t, exit.Refused, "saw one")
	clitest.Run(t, "log", "init", "--config", file, "--replaces", txn.LogID(7).String()).
		Want(t, exit.OK, "created log")
}

// TestWrongPasswordIsNotATLSError: the server has no TLS, so the driver's first attempt fails.
func TestWrongPasswordIsNotATLSError(t *testing.T) {
	server := rig.SharedPostgres(t, 0)
	t.Setenv("RIGHT", server.TCPDSN("postgres"))
	t.Setenv("WRONG", fmt.Sprintf("postgres://postgres:wrong@127.0.0.1:%d/postgres", server.Port()))
	data := " --data " + clitest.Log(t)
	const wrong = " --resource a=env:WRONG"
	for _, line := range []string{"doctor" + wrong, "recover" + data + wrong, "outbox ls" + wrong,
		"doctor --resource a=env:RIGHT --application a=env:WRONG", "init markers --apply" + wrong,
		"init --application app --config " + t.TempDir() + "/coordinator.yaml" + wrong,
		"coordinator --check --grpc 127.0.0.1:0 --http 127.0.0.1:0" + data + wrong,
		"snapshot" + wrong + " -- true", "log stat env:WRONG", "tx ls --replicas env:WRONG",
	} {
		r := clitest.Run(t, strings.Fields(line)...)
		if text := r.Out + r.Err; strings.Contains(text, "tls error") ||
			!strings.Contains(text, "password authentication failed") {
			t.Errorf("%s: exit code %d\n%s", line, r.Code, text)
		}
	}
}

func TestGRPCAddressGivenAsHTTPIsNamed(t *testing.T) {
	t.Setenv("GAVEL_ADDR", "")
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	const want = "this is the coordinator's gRPC address; give it as --coordinator"
	clitest.Run(t, "status", "--http", s.GRPC).Want(t, exit.Unreachable, want)
	clitest.Run(t, "tx", "ls", "--http", s.GRPC).Want(t, exit.Unreachable, want)
}

func TestWrongAddressIsNoOutage(t *testing.T) {
	t.Setenv("GAVEL_ADDR", "")
	certs := filepath.Join(t.TempDir(), "certs")
	clitest.Run(t, "init", "certs", certs, "--server=own").Want(t, exit.OK)
	clitest.Run(t, "init", "certs", certs+"2", "--server=own").Want(t, exit.OK)
	tls := "--tls=" + filepath.Join(certs, "own")
	plain := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	secure := clitest.Start(t, "coordinator", "--data", clitest.Log(t), tls)
	secure.HTTP = strings.TrimPrefix(secure.HTTP, "https://")
	for _, c := range [][]string{
		{"give it as --http", "--coordinator", plain.HTTP},
		{"give it as --http", "--coordinator", secure.HTTP, tls},
		{"give it as --coordinator", "--http", secure.GRPC, tls},
		{"the server uses TLS", "--coordinator", secure.GRPC},
		{"another authority", "--http", secure.HTTP, "--tls", certs + "2/own"},
		{"the server uses TLS", "--http", secure.HTTP},
		{"the server does not use TLS", "--http", plain.HTTP, tls},
		{"the server does not use TLS", "--coordinator", plain.GRPC, tls},
	} {
		args := append([]string{"status"}, c[1:]...)
		if r := clitest.Run(t, args...).Want(t, exit.Unreachable, c[0]); r.Out != "" {
			t.Errorf("%v printed a verdict:\n%s", args, r.Out)
		}
		clitest.Run(t, append(args, "-o", "json")...).Want(t, exit.Unreachable, `"coordinators"`)
	}
	clitest.Run(t, "doctor", "--coordinator", secure.GRPC).
		Want(t, exit.Unreachable, "the server uses TLS")
	clitest.Run(t, "doctor", "--coordinator", secure.GRPC, "--http", secure.GRPC, tls).
		Want(t, exit.OK, "the verdict was not read")
	t.Setenv("GAVEL_URL", "https://"+secure.HTTP+"/")
	clitest.Run(t, "status", "--http", "https://"+secure.HTTP).Want(t, exit.Usage, "--tls DIR")
	clitest.Run(t, "status", tls).Want(t, exit.OK)
	clitest.Run(t, "tx", "ls", tls).Want(t, exit.OK)
	clitest.Run(t, "status", tls, "--http", "https://"+secure.HTTP).Want(t, exit.OK)
}

func TestMappedPortIsNoOutage(t *testing.T) {
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	stopped := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	stopped.Stop(t)
	mapping, err := proxy.Listen(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer mapping.Close()
	t.Setenv("GAVEL_URL", "")
	t.Setenv("GAVEL_ADDR", stopped.GRPC+","+mapping.Addr())
	r := clitest.Run(t, "status").Want(t, exit.Unreachable, "port mapping", "may be healthy")
	if r.Out != "" {
		t.Errorf("status printed a verdict:\n%s", r.Out)
	}
	clitest.Run(t, "status", "-o", "json").Want(t, exit.Unreachable, `"state": "unknown"`)
	clitest.Run(t, "status", "check").Want(t, exit.Code(3), "UNKNOWN")
	clitest.Run(t, "status", "check", "-o", "json").Want(t, exit.Unreachable)

	t.Setenv("GAVEL_ADDR", s.GRPC+","+mapping.Addr())
	clitest.Run(t, "status").Want(t, exit.OK, "All is well", mapping.Addr()+" was not asked")

	t.Setenv("GAVEL_ADDR", mapping.Addr())
	t.Setenv("GAVEL_URL", "http://"+s.HTTP)
	clitest.Run(t, "status").Want(t, exit.OK, s.HTTP+" owns the log")
}
