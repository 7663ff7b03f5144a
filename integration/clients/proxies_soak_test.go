//go:build soak

package clients

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// proxyConfig returns a configuration. Its verbs take the addresses of the proxy and two servers.
type proxyConfig func(isGRPC bool) string

const (
	nginxMain     = "daemon off; master_process off; pid nginx.pid; events {}\n"
	nginxUpstream = "upstream gavel { server %[2]s max_fails=0; server %[3]s max_fails=0; }\n"
)

// readNginxStream returns the manual's configuration. A server that nginx skips stays skipped, so
// a test fails instead of pausing.
func readNginxStream(t *testing.T) proxyConfig {
	page, err := os.ReadFile(filepath.Join(root, "docs/reference/failover.md"))
	rig.Must(t, err)
	_, block, _ := strings.Cut(string(page), "```nginx\n")
	block, _, _ = strings.Cut(block, "```")
	block = strings.NewReplacer("listen 7441", "listen %[1]s", "g1:7441", "%[2]s fail_timeout=1h",
		"g2:7441", "%[3]s fail_timeout=1h").Replace(block)
	return func(bool) string {
		return "load_module /usr/lib/nginx/modules/ngx_stream_module.so;" + nginxMain + block
	}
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
	nginxStream := readNginxStream(t)
	newWorld(t).runInEachLanguage(t, []behaviour{
		{name: "nginx-stream", check: behindProxy(nginx, nginxStream)},
		{name: "nginx-http", check: behindProxy(nginx, nginxHTTP)},
		{name: "nginx-restarts", check: restartsBehindProxy(nginx, nginxStream)},
		{name: "haproxy-tcp", check: behindProxy(haproxy, haproxyIn("tcp"))},
		{name: "haproxy-http", check: behindProxy(haproxy, haproxyIn("http"))},
	})
}

// useStockProxy starts a proxy, and connects a new client through it.
func (c *trial) useStockProxy(
	command []string, config proxyConfig, owner, standby *testproc.Process,
) {
	dir, address := c.t.TempDir(), testmain.ReservedAddr(c.t)
	file := filepath.Join(dir, "proxy.conf")
	// AwaitListener uses up the first server of a TCP proxy.
	c.must(os.WriteFile(file, fmt.Appendf(nil, config(c.library == goLibrary), address,
		c.addressOf(owner), c.addressOf(standby)), 0o600))
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Args, cmd.Dir = append(cmd.Args, file), dir
	testproc.Start(c.t, cmd).AwaitListener(c.t, address)
	c.settings.Coordinators, c.settings.GRPC = []string{"http://" + address}, address
}

// behindProxy: a new client finds the owner, and again after that owner has become a standby.
func behindProxy(command []string, config proxyConfig) func(*trial) {
	return func(c *trial) {
		owner, standby := c.findOwner()
		c.useStockProxy(command, config, owner, standby)
		c.expectMoves("the first transactions")
		c.party.meetOnce(func() {
			c.pauseUntilTakeover(owner, standby)
			resumeAsStandby(c, owner)
		})
		c.expectMoves("the transactions after the takeover")
	}
}

// restartsBehindProxy: the proxy uses a coordinator again that has refused a connection.
func restartsBehindProxy(command []string, config proxyConfig) func(*trial) {
	return func(c *trial) {
		owner, standby := c.findOwner()
		c.useStockProxy(command, config, owner, standby)
		c.expectMoves("the first transactions")
		for range c.Coordinators {
			var restart func()
			c.party.meetOnce(func() { restart = c.stopOwner() })
			for range c.Coordinators { // One of these connections meets the stopped coordinator.
				c.connectOnce(c.settings.GRPC)
			}
			c.expectMoves("the transactions after the owner has stopped")
			c.party.meet(func() {
				if restart != nil {
					restart()
				}
			})
		}
	}
}

// stopOwner hands the log over. Its result starts the former owner as a standby.
func (c *trial) stopOwner() (restart func()) {
	i, err := c.awaitOwner()
	c.must(err)
	(*c.releaseOwner.Load())()
	former := c.Coordinators[i]
	former.Current().Terminate(c.t, syscall.SIGTERM)
	_, err = c.awaitOwner()
	c.must(err)
	c.keepOwner()
	return func() {
		c.must(former.Restart(c.t.Context()))
		resumeAsStandby(c, former.Current())
	}
}

func (c *trial) connectOnce(address string) {
	conn, err := net.Dial("tcp", address)
	if c.must(err); err == nil {
		c.must(conn.Close())
	}
}

// TestReservationsEndBehindProxy: a lone branch at MySQL commits without the coordinator, so the
// client ends its transaction in the background. A stopping owner waits for that call.
func TestReservationsEndBehindProxy(t *testing.T) {
	t.Parallel()
	endsWith := func(method string, steps ...step) func(*trial) {
		return func(c *trial) {
			c.useStandbyFirst(method)
			ended := make(chan struct{})
			end := sync.OnceFunc(func() { close(ended) })
			c.intercept(method, func(*exchange) { end() })
			c.attemptOnly(transaction(append([]step{c.credit}, steps...)...).over(bankB))
			c.waitFor(method+" at the owner", ended)
		}
	}
	newMixedWorld(t, "postgres-mysql").runRows(t, []behaviour{
		{name: "commit", check: endsWith("CommitTransaction")},
		{name: "rollback", check: endsWith("RollbackTransaction", fail)},
	}, func(l *library, _ behaviour) bool { return l.isIn(mysqlDrivers) })
}

func (c *trial) expectMoves(what string) {
	defer c.logDuration(what, time.Now())
	for i := 0; i < 3 && c.failure() == nil; i++ {
		c.expectMove(what)
	}
}
