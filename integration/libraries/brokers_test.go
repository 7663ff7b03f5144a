//go:build integration || soak

package libraries_test

import (
	"net/http/httptest"
	"testing"
	"time"

	wmhttp "github.com/ThreeDotsLabs/watermill-http/v2/pkg/http"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/go-chi/chi"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const (
	topic = "paid"
	// probeTopic is in the NATS stream of topic, and has no subscriber.
	probeTopic = "probe"
)

// broker starts a server, and returns its address for --publish and what arrives there.
type broker func(t *testing.T) (url string, messages <-chan *message.Message)

// The soak adds the needs of Kafka.
var brokerNeeds = []testmain.Need{testmain.Setup(build)}

func subscribe(t *testing.T, s message.Subscriber, err error) <-chan *message.Message {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, s)
	messages, err := s.Subscribe(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	return messages
}

func startNATS(t *testing.T) (string, <-chan *message.Message) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT,
		JetStream: true, StoreDir: t.TempDir(), NoSigs: true, Username: "app", Password: "p@ss",
		AuthTimeout: handshakeSeconds})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("NATS does not start")
	}
	options := []nats.Option{nats.UserInfo("app", "p@ss"), nats.Timeout(time.Minute)}
	conn, err := nats.Connect(s.ClientURL(), options...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	js, err := conn.JetStream(nats.MaxWait(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	// This is the shortest duplicate window that JetStream accepts.
	if _, err := js.AddStream(&nats.StreamConfig{Name: "bank", Subjects: []string{topic, probeTopic},
		Duplicates: 100 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	sub, err := wmnats.NewSubscriber(wmnats.SubscriberConfig{URL: s.ClientURL(),
		NatsOptions: options, Unmarshaler: &wmnats.NATSMarshaler{},
		JetStream: wmnats.JetStreamConfig{DurablePrefix: "bank"}}, nil)
	return "nats://app:p%40ss@" + s.Addr().String(), subscribe(t, sub, err)
}

// awaitExpiredIDs returns when the stream of startNATS accepts copies of all messages that it has
// stored so far. JetStream forgets ids in the order of their arrival, so a new id expires last.
func awaitExpiredIDs(t *testing.T, url string) {
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	must(t, err)
	defer conn.Close()
	js, err := conn.JetStream(nats.MaxWait(time.Minute))
	must(t, err)
	isStored := func() bool {
		ack, err := js.Publish(probeTopic, nil, nats.MsgId("probe"))
		must(t, err)
		return !ack.Duplicate
	}
	isStored()
	testmain.Await(t, "the end of the duplicate window", isStored)
}

func startHTTP(t *testing.T) (string, <-chan *message.Message) {
	router := chi.NewRouter()
	sub, err := wmhttp.NewSubscriber("", wmhttp.SubscriberConfig{Router: router}, nil)
	messages := subscribe(t, sub, err)
	site := httptest.NewServer(router)
	t.Cleanup(site.Close)
	return site.URL + "/" + topic, messages
}
