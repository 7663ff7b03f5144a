//go:build integration || soak

package libraries_test

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// natsNode is a server that keeps its port and its files over a restart.
type natsNode struct {
	t       *testing.T
	options *server.Options
	server  *server.Server
}

// handshakeSeconds replaces the limits of NATS, which has two seconds for a login.
const handshakeSeconds = 30

func newNATSNode(t *testing.T, options server.Options) *natsNode {
	n := &natsNode{t: t, options: options.Clone()}
	n.options.Host, n.options.Port, n.options.StoreDir = "127.0.0.1",
		testmain.ReservedPort(t), t.TempDir()
	n.options.JetStream, n.options.NoSigs = true, true
	n.options.TLSTimeout, n.options.AuthTimeout = handshakeSeconds, handshakeSeconds
	n.start()
	t.Cleanup(n.stop)
	return n
}

func (n *natsNode) start() {
	var err error
	n.server, err = server.NewServer(n.options.Clone())
	must(n.t, err)
	n.server.Start()
	if !n.server.ReadyForConnections(time.Minute) {
		n.t.Fatal("NATS does not start")
	}
}

func (n *natsNode) stop() {
	n.server.Shutdown()
	n.server.WaitForShutdown()
}

func (n *natsNode) address() string { return loopback(n.options.Port) }

func (n *natsNode) connect(options ...nats.Option) nats.JetStreamContext {
	conn, err := nats.Connect(n.address(),
		append(options, nats.MaxReconnects(-1), nats.Timeout(time.Minute))...)
	must(n.t, err)
	n.t.Cleanup(conn.Close)
	js, err := conn.JetStream(nats.MaxWait(testmain.Timeout))
	must(n.t, err)
	return js
}

// addStream waits for a cluster that can make the stream. Its name is its subject.
func addStream(t *testing.T, js nats.JetStreamContext, c nats.StreamConfig) (leader string) {
	testmain.Await(t, "stream "+c.Name, func() bool {
		// A cluster without a leader does not answer.
		info, err := js.AddStream(&c, nats.MaxWait(time.Second))
		if err == nil && info.Cluster != nil {
			leader = info.Cluster.Leader
			return leader != ""
		}
		return err == nil
	})
	return leader
}

// readStream returns the first n payloads of a stream.
func readStream(t *testing.T, js nats.JetStreamContext, name string, n int) (payloads []string) {
	testmain.Await(t, "the messages of "+name, func() bool {
		for len(payloads) < n {
			m, err := js.GetMsg(name, uint64(len(payloads)+1), nats.MaxWait(time.Second))
			if err != nil {
				return false
			}
			payloads = append(payloads, string(m.Data))
		}
		return true
	})
	return payloads
}

// A node stops. It has the only replica of one stream, and leads another that has three.
func TestNATSNodeThatIsDownIsNoRefusal(t *testing.T) {
	emptyOutbox(t)
	ports := []int{testmain.ReservedPort(t), testmain.ReservedPort(t), testmain.ReservedPort(t)}
	var routes, hosts []string
	for _, port := range ports {
		routes = append(routes, "nats://"+loopback(port))
	}
	nodes := map[string]*natsNode{}
	for i, port := range ports {
		name := fmt.Sprint("n", i)
		nodes[name] = newNATSNode(t, server.Options{ServerName: name, Tags: []string{name},
			Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: port},
			Routes:  server.RoutesFromStr(strings.Join(routes, ","))})
		hosts = append(hosts, nodes[name].address())
	}
	js := nodes["n0"].connect()
	leader := addStream(t, js, nats.StreamConfig{Name: "three", Replicas: 3})
	addStream(t, js, nats.StreamConfig{Name: "one", Placement: &nats.Placement{Tags: []string{leader}}})
	startRelay(t, "nats://"+strings.Join(hosts, ","))
	writeNumbers(t, "one", 1, 1)
	writeNumbers(t, "three", 1, 1)
	awaitSent(t)
	nodes[leader].stop()
	writeNumbers(t, "one", 2, 5)
	writeNumbers(t, "three", 2, 5)
	testmain.Await(t, "the new leader, and an answer that the stream is down", func() bool {
		checkNoRefusal(t)
		return countMessages(t, "topic = 'three'") == 0 &&
			countMessages(t, "error LIKE 'no stream answers%'") == 1
	})
	nodes[leader].start()
	awaitSent(t)
	for _, name := range []string{"one", "three"} {
		checkFirstCopies(t, readStream(t, js, name, 5), 5)
	}
}

// A full account or stream takes the message later. Only its size refuses it.
func TestNATSThatIsFullIsNoRefusal(t *testing.T) {
	emptyOutbox(t)
	n := newNATSNode(t, server.Options{})
	limit := func(bytes int64) {
		must(t, n.server.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{
			"": {MaxMemory: -1, MaxStore: bytes, MaxStreams: -1, MaxConsumers: -1}}))
	}
	js := n.connect()
	config := nats.StreamConfig{Name: "full", MaxMsgs: 3, Discard: nats.DiscardNew, MaxMsgSize: 1000}
	addStream(t, js, config)
	limit(10)
	writeNumbers(t, "full", 1, 5)
	startRelay(t, "nats://"+n.address())
	awaitOutage(t)
	limit(1 << 20)
	testmain.Await(t, "a full stream", func() bool {
		return countMessages(t, "payload = '4' AND attempts > 0") == 1
	})
	checkNoRefusal(t)
	config.MaxMsgs = 100
	_, err := js.UpdateStream(&config)
	must(t, err)
	awaitSent(t)
	checkFirstCopies(t, readStream(t, js, "full", 5), 5)
	write(t, "SELECT 'full', 'large', repeat('x', 2000)")
	awaitRefusals(t, 1)
}

// The server has another token for a time, so the library gives the connection up.
func TestNATSLoginIsTriedAgain(t *testing.T) {
	emptyOutbox(t)
	pair, err := tls.LoadX509KeyPair(filepath.Join(serverCerts(), "cert.pem"),
		filepath.Join(serverCerts(), "key.pem"))
	must(t, err)
	n := newNATSNode(t, server.Options{Authorization: "right",
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}}})
	ca := filepath.Join(clientCerts(), "ca.pem")
	addStream(t, n.connect(nats.Token("right"), nats.RootCAs(ca), nats.NoReconnect()),
		nats.StreamConfig{Name: topic})
	startRelay(t, "nats://right@"+n.address()+"?tls=true&ca="+ca)
	writeNumbers(t, topic, 1, 1)
	awaitSent(t)
	restart := func(token string) {
		n.stop()
		n.options.Authorization = token
		n.start()
	}
	restart("other")
	testmain.Await(t, "two failed logins", func() bool {
		closed, err := n.server.Connz(&server.ConnzOptions{State: server.ConnClosed})
		return err == nil && closed.Total >= 2
	})
	restart("right")
	writeNumbers(t, topic, 2, 2)
	awaitSent(t)
}

func TestNATSUserNeedsNoPassword(t *testing.T) {
	emptyOutbox(t)
	n := newNATSNode(t, server.Options{Users: []*server.User{{Username: "app"}}})
	addStream(t, n.connect(nats.UserInfo("app", "")), nats.StreamConfig{Name: topic})
	writeNumbers(t, topic, 1, 1)
	startRelay(t, "nats://app@"+n.address())
	awaitSent(t)
}
