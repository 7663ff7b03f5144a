package testproc

import (
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Address returns the HOST:PORT in the line of a banner that starts with title, such as "gRPC". It
// returns "" until that line is complete.
func Address(output, title string) string {
	for line := range strings.Lines(output) {
		words := strings.Fields(line)
		if len(words) > 1 && words[0] == title && strings.HasSuffix(line, "\n") {
			address := strings.TrimSuffix(words[1], "/")
			return address[strings.LastIndex(address, "/")+1:]
		}
	}
	return ""
}

// AwaitAddress waits until the process has printed the [Address] with this title.
func (p *Process) AwaitAddress(title string) (address string, err error) {
	err = p.Await("the address "+title, func() bool {
		address = Address(p.Output(), title)
		return address != ""
	})
	return address, err
}

// AwaitBanner waits until a coordinator or a participant listens, and sets GRPC and HTTP.
func (p *Process) AwaitBanner() (err error) {
	p.HTTP, err = p.AwaitAddress("HTTP")
	p.GRPC = Address(p.Output(), "gRPC")
	return err
}

// Serve starts a coordinator or a participant, and returns when it listens. Unless cmd has --grpc
// and --http, they get ports that stay reserved, so the test can restart the process there.
func Serve(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	for _, flag := range []string{"--grpc", "--http"} {
		if !slices.Contains(cmd.Args, flag) {
			cmd.Args = append(cmd.Args, flag, testmain.ReservedAddr(t))
		}
	}
	p := Start(t, cmd)
	if err := p.AwaitBanner(); err != nil {
		t.Fatal(err)
	}
	return p
}

// AwaitListener waits until the process accepts connections at HOST:PORT.
func (p *Process) AwaitListener(t testing.TB, address string) {
	t.Helper()
	if err := p.Await("a listener at "+address, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	}); err != nil {
		t.Fatal(err)
	}
}

// AwaitResources waits until a coordinator reports these resources as ready.
func (p *Process) AwaitResources(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		testmain.Await(t, "the resource "+name, func() bool {
			return strings.Contains(p.Get(t, "/readyz?verbose"), "[+]resource "+name)
		})
	}
}

// URL is the address of the process's HTTP server, without TLS.
func (p *Process) URL() string { return "http://" + p.HTTP }

// Get returns the body that the process serves at a path, whatever the status is.
func (p *Process) Get(t testing.TB, path string) string {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true},
		Timeout: testmain.Timeout}
	response, err := client.Get(p.URL() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}
