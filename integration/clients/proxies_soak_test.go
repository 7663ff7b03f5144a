//go:build soak

package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// proxyConfig returns a configuration. Its verbs take the addresses of the proxy and two servers.
type proxyConfig func(isGRPC bool) string

const (
	nginxMain     = "daemon off; master_process off; pid nginx.pid; events {}\n"
	nginxUpstream = "upstream gavel { server %[2]s; server %[3]s; }\n"
)

func nginxStream(bool) string {
	return "load_module /usr/lib/nginx/modules/ngx_stream_module.so;" + nginxMain +
		"stream {" + nginxUpstream + "server { listen %[1]s; proxy_pass gavel; } }"
}

func nginxHTTP(isGRPC bool) string {
	server := "listen %[1]s; location / { proxy_pass http://gavel; }"
	if isGRPC {
		server = "listen %[1]s http2; location / { grpc_pass grpc://gavel; }"
	}
	return nginxMain + `http {
		access_log off; client_body_temp_path body; proxy_temp_path proxy;
		fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;` +
		nginxUpstream + "server {" + server + "} }"
}

// haproxyIn has the timeouts of Debian's package.
func haproxyIn(mode string) proxyConfig {
	return func(isGRPC bool) string {
		end := "\n"
		if isGRPC && mode == "http" {
			end = " proto h2\n"
		}
		return "global\n maxconn 200\nlisten gavel\n mode " + mode +
			"\n timeout connect 5s\n timeout client 50s\n timeout server 50s\n" +
			" bind %[1]s" + end + " server first %[2]s" + end + " server second %[3]s" + end
	}
}

// TestStockProxies puts each client behind proxies that have no health checks, and use the owner
// and the standby in turn. With -v, it prints how long the client needs to find the owner.
func TestStockProxies(t *testing.T) {
	t.Parallel()
	nginx := []string{"/usr/sbin/nginx", "-p", ".", "-e", "stderr", "-c"}
	haproxy := []string{"/usr/sbin/haproxy", "-db", "-f"}
	newWorld(t).runInEachLanguage(t, []behaviour{
		{name: "nginx-stream", check: behindProxy(nginx, nginxStream)},
		{name: "nginx-http", check: behindProxy(nginx, nginxHTTP)},
		{name: "haproxy-tcp", check: behindProxy(haproxy, haproxyIn("tcp"))},
		{name: "haproxy-http", check: behindProxy(haproxy, haproxyIn("http"))},
	})
}

// behindProxy: a new client finds the owner, and again after that owner has become a standby.
func behindProxy(command []string, config proxyConfig) func(*trial) {
	return func(c *trial) {
		owner, standby := c.findOwner()
		dir, address := c.t.TempDir(), testmain.ReservedAddr(c.t)
		file := filepath.Join(dir, "proxy.conf")
		// AwaitListener uses up the first server of a TCP proxy.
		c.must(os.WriteFile(file, fmt.Appendf(nil, config(c.library == goLibrary), address,
			c.addressOf(owner), c.addressOf(standby)), 0o600))
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Args, cmd.Dir = append(cmd.Args, file), dir
		testproc.Start(c.t, cmd).AwaitListener(c.t, address)
		c.settings.Coordinators, c.settings.GRPC = []string{"http://" + address}, address

		c.expectMoves("the first transactions")
		c.party.meetOnce(func() {
			c.pauseUntilTakeover(owner, standby)
			resumeAsStandby(c, owner)
		})
		c.expectMoves("the transactions after the takeover")
	}
}

func (c *trial) expectMoves(what string) {
	defer c.logDuration(what, time.Now())
	for i := 0; i < 3 && c.failure() == nil; i++ {
		c.expectMove(what)
	}
}
